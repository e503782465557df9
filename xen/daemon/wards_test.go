package daemon_test

import (
	"math"
	"testing"

	"connectrpc.com/connect"
	"github.com/stretchr/testify/require"

	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/hypervisor"
	"holdfast/xen/testbed/daemontest"
	"holdfast/xen/testbed/memory"
)

// A guest that the other host could not boot is refused.
func TestSecondHostLacksSomething(t *testing.T) { daemontest.Virtual(t, testSecondHostLacksSomething) }

func testSecondHostLacksSomething(t *testing.T) {
	p := daemontest.Start(t)
	p.B.Host.Fail(memory.Preparing, math.MaxInt)
	answer, err := daemontest.Client(p.A.Socket).Do(t.Context(), connect.NewRequest(&v1.DoRequest{Order: &v1.DoRequest_Protect{Protect: &v1.Protect{
		Vm: "db", Level: "ha", Config: "name = 'db'\ntype = 'pvh'\nmemory = 1\n", Boot: true,
	}}}))
	require.NoError(t, err)
	require.Equal(t, v1.DoResponse_REFUSED, answer.Msg.State)
	require.Equal(t, "b could not boot db: the host was told to fail. Fix that on b, or choose another host.", answer.Msg.Text)
}

// Two copies of each disk are no redundancy while the other host has memory for one of two guests only. Every member says so, until it has.
func TestNoMemoryForAllWards(t *testing.T) { daemontest.Virtual(t, testNoMemoryForAllWards) }

func testNoMemoryForAllWards(t *testing.T) {
	p := daemontest.Start(t)
	p.B.Host.Change(func(m *hypervisor.Machine) { m.Free = 10 << 20 })
	p.A.Protect("db", "ha")
	p.A.Protect("mail", "restart")
	for _, m := range []*daemontest.Member{p.B, p.W} {
		m.Await(func(s *v1.StatusResponse) bool {
			return !s.Redundant && s.Summary == "If a fails now, mail stops: b could not boot it."
		})
		require.Equal(t, "b could not boot mail: 10 MiB of memory are free, and the VMs that would fail over need 12 MiB. Fix that on b.", m.AwaitToDo("UNBOOTABLE", "mail", "b").Text)
	}
	p.B.Host.Change(func(m *hypervisor.Machine) { m.Free = 1 << 30 })
	p.B.Await(func(s *v1.StatusResponse) bool { return s.Redundant })
}
