package daemon_test

import (
	"os"
	"testing"
	"time"

	"connectrpc.com/connect"
	"github.com/stretchr/testify/require"

	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/testbed/daemontest"
	"holdfast/xen/testbed/memory"
)

func submit(t *testing.T, at *daemontest.Member, r *v1.DoRequest) {
	t.Helper()
	answer, err := daemontest.Client(at.Socket).Do(t.Context(), connect.NewRequest(r))
	require.NoError(t, err)
	require.Equal(t, v1.DoResponse_DONE, answer.Msg.State, answer.Msg.Text)
}

// stop switches a VM off and waits until its guest has ended.
func stop(t *testing.T, at *daemontest.Member, name string) {
	t.Helper()
	submit(t, at, &v1.DoRequest{Order: &v1.DoRequest_Stop{Stop: &v1.AboutVM{Vm: name}}})
	at.Await(func(s *v1.StatusResponse) bool { return vmOf(s, name).State == v1.VM_OFF && !vmOf(s, name).Ending })
}

// forget has the pool forget a VM that is off.
func forget(t *testing.T, at *daemontest.Member, name string) {
	t.Helper()
	var seen string
	at.Await(func(s *v1.StatusResponse) bool { seen = vmOf(s, name).Revision; return s.Majority })
	submit(t, at, &v1.DoRequest{Order: &v1.DoRequest_Forget{Forget: &v1.AboutVM{Vm: name}}, Confirm: name, Expect: seen})
}

func vmOf(s *v1.StatusResponse, name string) *v1.VM {
	for _, vm := range s.Vms {
		if vm.Name == name {
			return vm
		}
	}
	return nil
}

// TestForgottenGuestIsLeftAlone: the guest of a VM that was forgotten is its owner's, who starts it by hand. It goes on when the daemon restarts, also
// if another VM has the number by then.
func TestForgottenGuestIsLeftAlone(t *testing.T) {
	daemontest.Virtual(t, testForgottenGuestIsLeftAlone)
}

func testForgottenGuestIsLeftAlone(t *testing.T) {
	p := daemontest.Start(t)
	p.A.Protect("db", "ha")
	p.A.Await(func(s *v1.StatusResponse) bool { return vmOf(s, "db").State == v1.VM_REDUNDANT })
	submit(t, p.A, &v1.DoRequest{Order: &v1.DoRequest_Migrate{Migrate: &v1.Migrate{Vm: "db"}}})
	p.B.Await(func(s *v1.StatusResponse) bool { return vmOf(s, "db").State == v1.VM_REDUNDANT })
	stop(t, p.B, "db")
	forget(t, p.B, "db")
	require.NoError(t, p.B.Host.Start("db"))
	p.A.Stop()
	p.A.Start() // its first VM has the same number again
	p.A.Await(func(s *v1.StatusResponse) bool { return s.Majority })
	p.A.Protect("web", "ha")
	p.B.Stop()
	p.B.Start()
	p.A.Await(func(s *v1.StatusResponse) bool { return vmOf(s, "web").State == v1.VM_REDUNDANT })
	_, err := p.Network.Count(t.Context(), "db")
	require.NoError(t, err)
}

// TestForgottenDisksAreLeft: what lies beside the disks of a VM goes when it was forgotten, also on a host that was away then. So the guest can come
// back, whatever its number is then.
func TestForgottenDisksAreLeft(t *testing.T) { daemontest.Virtual(t, testForgottenDisksAreLeft) }

func testForgottenDisksAreLeft(t *testing.T) {
	p := daemontest.Start(t)
	p.A.ProtectDisk("db", "ha", 1<<20)
	p.A.Await(func(s *v1.StatusResponse) bool { return vmOf(s, "db").State == v1.VM_REDUNDANT })
	stop(t, p.A, "db")
	p.A.Stop()
	forget(t, p.B, "db")
	p.A.Start()
	require.Eventually(t, func() bool { return !exists(p.A.Copies("db")) && !exists(p.B.Copies("db")) }, 10*time.Second, 10*time.Millisecond)
	p.B.ProtectDisk("db", "ha", 1<<20)
	p.B.Await(func(s *v1.StatusResponse) bool { return vmOf(s, "db").State == v1.VM_REDUNDANT })
}

// TestGuestThatForgetsToEnd: a guest that still boots may take no notice when it is asked to end. It is asked again, and not ended by force.
func TestGuestThatForgetsToEnd(t *testing.T) { daemontest.Virtual(t, testGuestThatForgetsToEnd) }

func testGuestThatForgetsToEnd(t *testing.T) {
	p := daemontest.Start(t)
	p.A.Protect("db", "restart")
	p.A.Await(func(s *v1.StatusResponse) bool { return vmOf(s, "db").State == v1.VM_REDUNDANT })
	p.A.Host.Fail(memory.Ending, 1)
	began := time.Now()
	stop(t, p.A, "db")
	require.Zero(t, p.A.Host.Failing(memory.Ending))
	require.Less(t, time.Since(began), 30*time.Second) // after a minute it would have been ended
}

// TestForgottenInTheMidstOfItsShutdown: a guest that is still ending is left in peace, whichever member is asked to forget it.
func TestForgottenInTheMidstOfItsShutdown(t *testing.T) {
	daemontest.Virtual(t, testForgottenInTheMidstOfItsShutdown)
}

func testForgottenInTheMidstOfItsShutdown(t *testing.T) {
	p := daemontest.Start(t)
	p.A.ProtectDisk("db", "ha", 1<<20)
	p.A.Await(func(s *v1.StatusResponse) bool { return vmOf(s, "db").State == v1.VM_REDUNDANT })
	p.A.Host.Fail(memory.Ending, 1)
	submit(t, p.A, &v1.DoRequest{Order: &v1.DoRequest_Stop{Stop: &v1.AboutVM{Vm: "db"}}})
	require.Eventually(t, func() bool { return p.A.Host.Failing(memory.Ending) == 0 }, 20*time.Second, time.Millisecond)
	guest, err := p.A.Host.Find("db")
	require.NoError(t, err)
	var early error
	ends := time.AfterFunc(2*time.Second, func() {
		_, early = p.A.Host.Find("db")
		_ = guest.PowerOff()
	})
	forget(t, p.B, "db")
	require.False(t, ends.Stop(), "it was forgotten before its guest ended")
	require.NoError(t, early)
}

func exists(path string) bool {
	_, err := os.Stat(path)
	return err == nil
}

// A host names VMs by their IDs in its alarms, and only that host can clear them.
func TestNewVMDoesNotInheritAnAlarm(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		p := daemontest.Start(t)
		p.A.Protect("db", "restart")
		require.NoError(t, p.B.Host.Start("db"))
		p.A.Await(func(*v1.StatusResponse) bool { return len(eventsOfKind(t, p.A, "unmanaged-domain")) == 1 })
		p.B.PowerOff()
		stop(t, p.A, "db")
		forget(t, p.A, "db")
		p.A.Stop()
		p.A.Start()
		p.A.Await(func(s *v1.StatusResponse) bool { return s.Majority })

		require.NoError(t, p.A.Host.Start("web"))
		web := &v1.Protect{Vm: "web", Level: "none", Second: "b", Config: "name = 'web'\ntype = 'pvh'\nmemory = 1\n"}
		submit(t, p.A, &v1.DoRequest{Order: &v1.DoRequest_Protect{Protect: web}})
		time.Sleep(10 * time.Second)
		require.Len(t, eventsOfKind(t, p.A, "unmanaged-domain"), 1)
	})
}
