package daemon_test

import (
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/hypervisor"
	"holdfast/xen/testbed/daemontest"
)

// changingSwitch has a bridge for the guest db alone, whose datapath a test can change. Package dom0 tests the real Open vSwitch.
type changingSwitch struct{ userspace atomic.Bool }

func (s *changingSwitch) RepairPorts() (hypervisor.PortRepair, error) {
	result := hypervisor.PortRepair{Checked: true}
	if s.userspace.Load() {
		result.Bypass = func(guest hypervisor.Definition) string {
			if guest.Name != "db" {
				return ""
			}
			return "NIC 0 is on a userspace datapath"
		}
	}
	return result, nil
}

func addChangingSwitch(m *daemontest.Member) *changingSwitch {
	s := &changingSwitch{}
	m.Stop()
	m.Ports = s
	m.Start()
	return s
}

func nothingToDo(s *v1.StatusResponse) bool { return s.Redundant && len(s.ToDoItems) == 0 }

// requireBypassNoticed changes the datapath, and allows for one check and its way to the witness.
func requireBypassNoticed(t *testing.T, p *daemontest.Pool, s *changingSwitch, host string) {
	p.W.Await(nothingToDo)
	changedAt := time.Now()
	s.userspace.Store(true)
	require.Contains(t, p.W.AwaitToDo("BUFFER_BYPASSED", "db", host).Text, "userspace datapath")
	require.Less(t, time.Since(changedAt), 12*time.Second)
	require.False(t, p.W.Status().Redundant)
}

// The guest's output no longer waits for the secondary, so the log has to make the primary the only copy (R1).
func TestBufferBypassedOnThePrimary(t *testing.T) {
	t.Parallel()
	for _, level := range []string{"ha", "ft"} {
		daemontest.RunVirtual(t, level, func(t *testing.T) {
			p := daemontest.Start(t)
			p.A.ProtectDisk("db", level, 1<<20)
			p.A.Protect("web", level)
			s := addChangingSwitch(p.A)
			guest := p.A.Host.Guest("db")
			staysExposed := func() {
				for range 30 {
					time.Sleep(time.Second)
					require.NotEqual(t, v1.VM_REDUNDANT, vmOf(p.W.Status(), "db").State)
				}
				awaitRedundant(p.A, "web")
				answers(t, p, "db")
			}

			requireBypassNoticed(t, p, s, "a")
			staysExposed()
			p.A.Stop()
			p.A.Start()
			staysExposed()

			s.userspace.Store(false)
			p.W.Await(nothingToDo)
			require.Same(t, guest, p.A.Host.Guest("db"))

			requireBypassNoticed(t, p, s, "a")
			staysExposed()
			p.A.PowerOff()
			p.B.Await(func(s *v1.StatusResponse) bool { return vmOf(s, "web").RunsOn == "b" })
			time.Sleep(time.Minute)
			require.NotEqual(t, "b", vmOf(p.B.Status(), "db").RunsOn, "clients may have seen more than b has")
		})
	}
}

// The primary still holds the output back, so a failover loses nothing. Afterwards the VM gets no secondary.
func TestBufferBypassedOnTheSecondary(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		p := daemontest.Start(t)
		p.A.Protect("db", "ft")
		s := addChangingSwitch(p.B)
		requireBypassNoticed(t, p, s, "b")

		before := countOf(t, p, "db")
		p.A.PowerOff()
		p.B.Await(func(s *v1.StatusResponse) bool { return vmOf(s, "db").RunsOn == "b" })
		require.Greater(t, countOf(t, p, "db"), before)
		p.A.PowerOn()
		time.Sleep(time.Minute)
		require.NotEqual(t, v1.VM_REDUNDANT, vmOf(p.B.Status(), "db").State)

		s.userspace.Store(false)
		p.W.Await(nothingToDo)
	})
}
