package daemon_test

import (
	"context"
	"testing"
	"time"

	"connectrpc.com/connect"
	"github.com/stretchr/testify/require"

	"holdfast/xen/api"
	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/hypervisor"
	"holdfast/xen/testbed/daemontest"
	"holdfast/xen/testbed/memory"
)

// answers fails the test unless a guest answers a client soon.
func answers(t *testing.T, p *daemontest.Pool, guest string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
	defer cancel()
	_, err := p.Network.Count(ctx, guest)
	require.NoError(t, err)
}

// TestGuestThatDoesNotEndIsSilent: a guest went on elsewhere while its daemon was away. Nobody hears it here, however often the toolstack fails to end it.
func TestGuestThatDoesNotEndIsSilent(t *testing.T) {
	daemontest.Virtual(t, testGuestThatDoesNotEndIsSilent)
}

func testGuestThatDoesNotEndIsSilent(t *testing.T) {
	p := daemontest.Start(t)
	p.A.Protect("db", "ft")
	p.A.Await(func(s *v1.StatusResponse) bool { return s.Redundant && len(s.Vms) == 1 })
	p.A.Stop()
	p.B.Await(func(s *v1.StatusResponse) bool { return s.Vms[0].RunsOn == "b" })
	p.A.Host.Fail(memory.Destroying, 1)
	p.A.Start()
	for !p.B.Status().GetRedundant() {
		answers(t, p, "db")
	}
	require.Zero(t, p.A.Host.Failing(memory.Destroying))
	require.Empty(t, p.Network.Complaints())
}

// TestGuestThatEndsAtOnceIsStartedAgain: it is noticed that a guest has ended, however soon that was.
func TestGuestThatEndsAtOnceIsStartedAgain(t *testing.T) {
	daemontest.Virtual(t, testGuestThatEndsAtOnceIsStartedAgain)
}

func testGuestThatEndsAtOnceIsStartedAgain(t *testing.T) {
	p := daemontest.Start(t)
	p.A.Protect("db", "ha")
	p.A.Await(func(s *v1.StatusResponse) bool { return s.Redundant && len(s.Vms) == 1 })
	p.B.Host.Fail(memory.Living, 1)
	p.A.PowerOff()
	answers(t, p, "db")
	require.Zero(t, p.B.Host.Failing(memory.Living))
}

// TestGuestThatStandsTooLateGoesOn: a guest that stands still for a checkpoint that was given up is let go on, whether there is ever another one or not.
func TestGuestThatStandsTooLateGoesOn(t *testing.T) {
	daemontest.Virtual(t, testGuestThatStandsTooLateGoesOn)
}

func testGuestThatStandsTooLateGoesOn(t *testing.T) {
	p := daemontest.Start(t)
	p.A.Host.Fail(memory.Standing, 1)
	p.A.Protect("db", "ft")
	require.Eventually(t, func() bool { return p.A.Host.Failing(memory.Standing) == 0 }, 20*time.Second, time.Millisecond)
	p.B.Stop()
	answers(t, p, "db")
}

// TestRefusedGuestGoesOn: a guest that could not be taken in is as it was, and its clients reach it.
func TestRefusedGuestGoesOn(t *testing.T) { daemontest.Virtual(t, testRefusedGuestGoesOn) }

func testRefusedGuestGoesOn(t *testing.T) {
	p := daemontest.Start(t)
	require.NoError(t, p.A.Host.Start("db"))
	p.A.Host.Fail(memory.Plugging, 1)
	protect := func() v1.DoResponse_State {
		command := &v1.DoRequest{Order: &v1.DoRequest_Protect{Protect: &v1.Protect{Vm: "db", Level: "ft", Config: "name = 'db'\nmemory = 1\n"}}}
		answer, err := daemontest.Client(p.A.Socket).Do(t.Context(), connect.NewRequest(command))
		require.NoError(t, err)
		return answer.Msg.State
	}
	require.Equal(t, v1.DoResponse_REFUSED, protect())
	answers(t, p, "db")
	require.True(t, p.A.Host.Watches("db"), "it is booted anew when it reboots")
	require.Equal(t, v1.DoResponse_DONE, protect())
	require.Eventually(t, func() bool { return !p.A.Host.Watches("db") }, 20*time.Second, 10*time.Millisecond, "now the pool does that")
}

// TestDaemonStartsWhileGuestEnds: a daemon that died while the toolstack ended a guest finds what is left of that, without network cards. All other
// guests of the host wait for the daemon.
func TestDaemonStartsWhileGuestEnds(t *testing.T) {
	daemontest.Virtual(t, testDaemonStartsWhileGuestEnds)
}

func testDaemonStartsWhileGuestEnds(t *testing.T) {
	p := daemontest.Start(t)
	p.A.Protect("db", "ft")
	p.A.Await(func(s *v1.StatusResponse) bool { return s.Redundant && len(s.Vms) == 1 })
	p.A.Stop()
	p.B.Await(func(s *v1.StatusResponse) bool { return s.Vms[0].RunsOn == "b" })
	const often = 1000
	p.A.Host.Fail(memory.Destroying, often)
	p.A.Start()
	require.Eventually(t, func() bool { return p.A.Host.Failing(memory.Destroying) < often }, 20*time.Second, time.Millisecond)
	p.A.Stop()
	p.A.Host.Fail(memory.Plugging, 1)
	p.A.Start()
	require.Zero(t, p.A.Host.Failing(memory.Plugging))
	p.A.Host.Fail(memory.Destroying, 0)
	p.A.Await(func(s *v1.StatusResponse) bool { return s.Redundant })
	answers(t, p, "db")
	require.Empty(t, p.Network.Complaints())

	p.B.Stop()
	guest, err := p.B.Host.Find("db")
	require.NoError(t, err)
	require.NoError(t, guest.PowerOff())
	p.B.Host.Fail(memory.Plugging, 1)
	p.B.Start()
	require.Zero(t, p.B.Host.Failing(memory.Plugging), "nor does a guest need any that has ended by itself")
}

// TestGuestGoesOnWithoutItsDaemon: a guest that is about to stand still for its first checkpoint when the daemon is stopped serves its clients all the same.
func TestGuestGoesOnWithoutItsDaemon(t *testing.T) {
	daemontest.Virtual(t, testGuestGoesOnWithoutItsDaemon)
}

func testGuestGoesOnWithoutItsDaemon(t *testing.T) {
	p := daemontest.Start(t)
	p.A.Host.Fail(memory.Hesitating, 1)
	p.A.Protect("db", "ft")
	require.Eventually(t, func() bool { return p.A.Host.Failing(memory.Hesitating) == 0 }, 20*time.Second, time.Millisecond)
	p.A.Stop()
	time.Sleep(2 * time.Second) // by then it stands, if it is to
	answers(t, p, "db")
}

// TestGuestIsShutDownDuringItsFirstCopy: that takes as long as the guest is large, and who switches the guest off does not wait for it.
func TestGuestIsShutDownDuringItsFirstCopy(t *testing.T) {
	daemontest.Virtual(t, testGuestIsShutDownDuringItsFirstCopy)
}

func testGuestIsShutDownDuringItsFirstCopy(t *testing.T) {
	p := daemontest.Start(t)
	p.A.Protect("db", "ft")
	p.A.Await(func(s *v1.StatusResponse) bool { return s.Redundant && len(s.Vms) == 1 })
	p.B.Stop()
	client, copying := daemontest.Client(p.A.Socket), make(chan error, 1)
	go func() {
		_, err := client.Halt(t.Context(), connect.NewRequest(&v1.HaltRequest{Vm: "db", Stage: string(api.StageMemoryHalfway)}))
		copying <- err
	}()
	p.B.Start()
	require.NoError(t, <-copying)
	answer, err := client.Do(t.Context(), connect.NewRequest(&v1.DoRequest{Order: &v1.DoRequest_Stop{Stop: &v1.AboutVM{Vm: "db"}}}))
	require.NoError(t, err)
	require.Equal(t, v1.DoResponse_DONE, answer.Msg.State, answer.Msg.Text)
	guest, err := p.A.Host.Find("db")
	require.NoError(t, err)
	require.Eventually(t, func() bool {
		ending, err := guest.State()
		return err == nil && ending == hypervisor.PoweredOff
	}, 10*time.Second, 10*time.Millisecond)
}
