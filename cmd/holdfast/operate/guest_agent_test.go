package operate

import (
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/testbed/daemontest"
	guests "holdfast/xen/testbed/memory"
)

// guestWithAgent returns a pool whose guest db runs an agent that all members know of.
func guestWithAgent(t *testing.T, level string) (*daemontest.Pool, *guests.Domain) {
	p := daemontest.Start(t)
	p.A.Host.SetTransparency(guests.Transparency{Offered: true})
	p.B.Host.SetTransparency(guests.Transparency{Offered: true})
	succeeds(t, p.A, "create", "db", "--disk", "2M", "--memory", "64M", "--level", level, "--when-ready")
	guest := runningGuest(p, "db")
	guest.RunAgent(true)
	p.W.Await(func(s *v1.StatusResponse) bool {
		return slices.Equal(find(s, "db").Addresses, []string{guests.AgentAddress})
	})
	return p, guest
}

func TestSnapshotFreezesTheGuest(t *testing.T) {
	runAtLevels(t, func(t *testing.T, level string) {
		p, guest := guestWithAgent(t, level)
		require.Contains(t, succeeds(t, p.W, "status", "db"), guests.AgentAddress)
		succeeds(t, p.W, "snapshot", "take", "db", "first")
		require.False(t, guest.Frozen())
		require.Contains(t, succeeds(t, p.W, "snapshot", "list", "db"), "(frozen)")

		guest.HangAgent()
		require.Contains(t, succeeds(t, p.W, "snapshot", "take", "db", "second"), "were not frozen: the guest agent does not answer")
		snapshots := find(p.W.Status(), "db").Snapshots
		require.Equal(t, []bool{true, false}, []bool{snapshots[0].Frozen, snapshots[1].Frozen})
	})
}

func TestLinuxIsNotFrozenDuringCooperativeCheckpoints(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		p, guest := guestWithAgent(t, "ft")
		guest.OnFreeze(func() { t.Error("the guest was frozen") })
		succeeds(t, p.W, "set", "db", "checkpoint-method=cooperative")
		var count uint64
		counted(t, p, &count) // its reply takes a checkpoint
		require.Contains(t, succeeds(t, p.W, "snapshot", "take", "db"), "were not frozen: its checkpoints are cooperative")
	})
}

// freezeAndHold begins a snapshot, and returns when the guest is frozen. The agent's reply waits until the function is called.
func freezeAndHold(t *testing.T, p *daemontest.Pool, guest *guests.Domain) (release func()) {
	frozen, released := make(chan struct{}), make(chan struct{})
	guest.OnFreeze(func() {
		close(frozen)
		<-released
	})
	succeeds(t, p.W, "snapshot", "take", "db", "--no-wait")
	<-frozen
	return func() { close(released) }
}

func TestGuestThawsAfterACrashOfTheDaemon(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		p, guest := guestWithAgent(t, "ha")
		defer freezeAndHold(t, p, guest)()
		p.A.Stop()
		require.True(t, guest.Frozen())
		p.A.Start()
		time.Sleep(time.Second)
		require.False(t, guest.Frozen())
	})
}

func TestGuestThawsAfterAFailover(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		p, guest := guestWithAgent(t, "ft")
		defer freezeAndHold(t, p, guest)()
		var count uint64
		counted(t, p, &count) // its reply takes a checkpoint
		twin := p.B.Host.Guest("db")
		resumedFrozen := make(chan bool, 1)
		p.B.Host.WhileResuming(func() error {
			resumedFrozen <- twin.Frozen()
			return nil
		})
		p.A.PowerOff()
		require.True(t, <-resumedFrozen)
		time.Sleep(time.Second)
		require.False(t, twin.Frozen())
	})
}

func TestSilentGuestIsResetOnlyIfItsOwnerChose(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		p, guest := guestWithAgent(t, "ha")
		silent := listsToDo("GUEST_SILENT")
		guest.HangAgent()
		time.Sleep(3 * time.Minute)
		require.True(t, silent(p.W.Status()))
		require.Same(t, guest, runningGuest(p, "db"))
		guest.RunAgent(true)
		p.W.Await(func(s *v1.StatusResponse) bool { return !silent(s) })

		succeeds(t, p.W, "set", "db", "reset-if-silent=2m")
		guest.RunAgent(false)
		time.Sleep(3 * time.Minute)
		require.Same(t, guest, runningGuest(p, "db"), "its owner has only stopped the agent")
		require.Empty(t, find(p.W.Status(), "db").Addresses)

		guest.RunAgent(true)
		time.Sleep(time.Minute)
		guest.HangAgent()
		time.Sleep(100 * time.Second)
		require.Same(t, guest, runningGuest(p, "db"))
		time.Sleep(time.Minute)
		next := runningGuest(p, "db")
		require.NotSame(t, guest, next)
		require.Contains(t, succeeds(t, p.A, "events"), "db was reset, because its guest agent had not answered")

		time.Sleep(3 * time.Minute)
		require.Same(t, next, runningGuest(p, "db"), "its agent has never answered")
		require.False(t, silent(p.W.Status()))
	})
}
