package daemon_test

import (
	"bytes"
	"math"
	"testing"
	"time"

	"connectrpc.com/connect"
	"github.com/stretchr/testify/require"

	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/testbed/daemontest"
	"holdfast/xen/testbed/memory"
)

// upgrading returns a pool whose redundant ha guest db was raised to ft, and is kept from getting there by a fault of its host.
func upgrading(t *testing.T, fault memory.Operation) *daemontest.Pool {
	t.Helper()
	p := daemontest.Start(t)
	p.A.ProtectDisk("db", "ha", 1<<20)
	p.A.Await(func(s *v1.StatusResponse) bool { return s.Redundant && len(s.Vms) == 1 })
	p.A.Host.Fail(fault, math.MaxInt32)
	r := &v1.DoRequest{Order: &v1.DoRequest_Protect{Protect: &v1.Protect{Vm: "db", Level: "ft"}}}
	answer, err := daemontest.Client(p.A.Socket).Do(t.Context(), connect.NewRequest(r))
	require.NoError(t, err)
	require.Equal(t, v1.DoResponse_DONE, answer.Msg.State, answer.Msg.Text)
	require.Eventually(t, func() bool { return p.A.Host.Failing(fault) < math.MaxInt32 }, time.Minute, time.Millisecond)
	return p
}

// TestUpgradeKeepsHA: while the memory of a guest is on its way, every member says that it has the protection of ha, and it has.
func TestUpgradeKeepsHA(t *testing.T) {
	for _, fault := range []memory.Operation{memory.Booting, memory.Balking} {
		daemontest.RunVirtual(t, string(fault), func(t *testing.T) {
			p := upgrading(t, fault)
			for _, m := range []*daemontest.Member{p.A, p.B, p.W} {
				m.Await(func(s *v1.StatusResponse) bool { return len(s.Vms) == 1 && s.Vms[0].State == v1.VM_UPGRADING })
				s := m.Status()
				require.Equal(t, "ft", s.Vms[0].Level)
				require.Contains(t, s.Vms[0].Note, "protected as at level ha until b has its memory")
				require.Contains(t, s.Summary, "db would be booted on the other host")
				require.False(t, s.Redundant, "whoever waits for ft has to wait on")
			}
			answers(t, p, "db")
			written := bytes.Repeat([]byte("upgrade!"), 512)
			c, err := daemontest.DialDisk(p.A.Disk("db"))
			require.NoError(t, err)
			require.NoError(t, c.Write(8192, written))
			require.NoError(t, c.Flush())

			p.A.PowerOff()
			p.B.Await(func(s *v1.StatusResponse) bool { return s.Vms[0].RunsOn == "b" && s.Vms[0].State == v1.VM_ONE_COPY })
			c, err = daemontest.DialDisk(p.B.Disk("db"))
			require.NoError(t, err)
			read := make([]byte, len(written))
			require.NoError(t, c.Read(8192, read))
			require.Equal(t, written, read)
		})
	}
}

// TestUpgradeReachesFT: after checkpoints that failed, the guest gets to ft and survives its host with its memory.
func TestUpgradeReachesFT(t *testing.T) { daemontest.Virtual(t, testUpgradeReachesFT) }

func testUpgradeReachesFT(t *testing.T) {
	p := upgrading(t, memory.Balking)
	p.A.Host.Fail(memory.Balking, 0)
	p.B.Await(func(s *v1.StatusResponse) bool { return s.Redundant && s.Vms[0].Level == "ft" })
	before, err := p.Network.Count(t.Context(), "db")
	require.NoError(t, err)
	p.A.PowerOff()
	after, err := p.Network.Count(t.Context(), "db")
	require.NoError(t, err)
	require.Greater(t, after, before, "a guest that boots counts from the beginning")
	require.Empty(t, p.Network.Complaints())
}
