package daemon_test

import (
	"testing"
	"time"

	"connectrpc.com/connect"
	"github.com/stretchr/testify/require"

	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/testbed/daemontest"
)

// TestLowerLevelNeedsNoTwin: a VM that leaves level ft gives the other host its memory back, and gets a new twin when it returns.
func TestLowerLevelNeedsNoTwin(t *testing.T) { daemontest.Virtual(t, testLowerLevelNeedsNoTwin) }

func testLowerLevelNeedsNoTwin(t *testing.T) {
	p := daemontest.Start(t)
	p.A.Protect("db", "ft")
	twins := func() int {
		list, err := p.B.Host.Remembered()
		require.NoError(t, err)
		return len(list)
	}
	redundant := func(s *v1.StatusResponse) bool { return len(s.Vms) == 1 && s.Vms[0].State == v1.VM_REDUNDANT }
	p.A.Await(redundant)
	require.Equal(t, 1, twins())
	level := func(level string) {
		r := &v1.DoRequest{Order: &v1.DoRequest_Protect{Protect: &v1.Protect{Vm: "db", Level: level}}}
		answer, err := daemontest.Client(p.A.Socket).Do(t.Context(), connect.NewRequest(r))
		require.NoError(t, err)
		require.Equal(t, v1.DoResponse_DONE, answer.Msg.State, answer.Msg.Text)
	}
	level("none")
	require.Eventually(t, func() bool { return twins() == 0 }, 20*time.Second, 10*time.Millisecond)
	level("ft")
	p.A.Await(redundant)
	require.Equal(t, 1, twins())
	p.A.PowerOff()
	_, err := p.Network.Count(t.Context(), "db")
	require.NoError(t, err)
}
