package operate

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/hypervisor"
	"holdfast/xen/testbed/daemontest"
	inmemory "holdfast/xen/testbed/memory"
)

// awaitBootFailure waits for the alarm about a host on the witness, which knows only what is in the log.
func awaitBootFailure(t *testing.T, g *diskGuest, host string) {
	t.Helper()
	awaitEvent(t, g.W, "Host "+host+" failed to boot db: xl create has failed")
	out, _, code := holdfast(t, g.W.Socket, "status")
	require.NotZero(t, code)
	require.Contains(t, out, "xl create has failed")
}

func TestMigrationToAHostThatCannotBootGoesBack(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		g := newDiskGuest(t, daemontest.Start(t), "ha")
		g.writes(g.A, "B", 128)
		cannotCreateDomains(g.B)
		out, errs, code := holdfast(t, g.W.Socket, "migrate", "db", "--shutdown")
		require.Equal(t, exitUnknown, code)
		require.Contains(t, out+errs, "failed to boot db: xl create has failed")
		awaitGuestOn(g.A)
		require.Equal(t, lastWritten, g.reads(g.A))

		awaitBootFailure(t, g, "b")
		require.Contains(t, isRefused(t, g.W, "migrate", "db"), "xl create has failed")
		require.Contains(t, isRefused(t, g.W, "maintain", "a"), "xl create has failed")

		g.B.Host.Load(nil)
		succeeds(t, g.W, "clear")
		awaitEvent(t, g.W, "no longer held against")
		succeeds(t, g.W, "migrate", "db", "--when-ready")
		require.NotNil(t, g.B.Host.Guest("db"))
		g.serves(g.B, lastWritten)
	})
}

func TestBootFailureOutlastsTheDaemon(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		p := daemontest.Start(t)
		p.A.Hooks.Immovable = func(string) bool { return true } // only a move with a shutdown boots the guest
		restart(p.A)
		g := newDiskGuest(t, p, "ha")
		cannotCreateDomains(g.B)
		require.False(t, tries(t, g.A, "maintain", "a", "--within", "10s"))
		awaitGuestOn(g.A)
		awaitBootFailure(t, g, "b")
		guest := g.A.Host.Guest("db")

		g.B.PowerOff()
		g.B.PowerOn()
		time.Sleep(10 * time.Second)
		awaitBootFailure(t, g, "b")
		require.Same(t, guest, g.A.Host.Guest("db"), "the maintenance has not tried b again")

		g.B.Stop()
		g.B.Host.Load(nil)
		succeeds(t, g.W, "clear")
		g.B.Start()
		awaitEvent(t, g.W, "no longer held against")
		awaitGuestOn(g.B)
	})
}

func TestMaintenanceDoesNotKeepMovingAVMThatCannotBoot(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		g := newDiskGuest(t, daemontest.Start(t), "ha")
		cannotCreateDomains(g.B)
		require.False(t, tries(t, g.A, "maintain", "a", "--within", "10s"))
		awaitGuestOn(g.A)
		guest := g.A.Host.Guest("db")
		time.Sleep(10 * time.Second)
		require.Same(t, guest, g.A.Host.Guest("db"))
	})
}

func TestGuestThatCannotRebootMovesWithItsLastWrites(t *testing.T) {
	t.Parallel()
	for _, level := range []string{"ha", "ft"} {
		daemontest.RunVirtual(t, level, func(t *testing.T) {
			g := newDiskGuest(t, daemontest.Start(t), level)
			cannotCreateDomains(g.A)
			g.writes(g.A, "B", 128)
			g.A.Host.Guest("db").Reboot()
			awaitBootFailure(t, g, "a")
			awaitGuestOn(g.B)
			require.Equal(t, lastWritten, g.reads(g.B))
		})
	}
}

func TestFailoverThatCannotBootGoesBackWhenTheHostReturns(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		g := newDiskGuest(t, daemontest.Start(t), "ha")
		g.writes(g.A, "B", 128)
		cannotCreateDomains(g.B)
		g.A.PowerOff()
		awaitBootFailure(t, g, "b")
		g.A.PowerOn()
		awaitGuestOn(g.A)
		require.Equal(t, lastWritten, g.reads(g.A))
	})
}

func TestMoveToAHostThatIsKnownNotToBootIsRefused(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		g := newDiskGuest(t, daemontest.Start(t), "ha")
		g.B.Host.Fail(inmemory.Preparing, 1<<20)
		g.A.Await(func(s *v1.StatusResponse) bool { return !s.Redundant })
		require.Contains(t, isRefused(t, g.A, "migrate", "db"), "b could not boot db")
		require.Contains(t, isRefused(t, g.A, "maintain", "a"), "b could not boot db")
	})
}

func TestHostWhoseToolstackFailsDoesNotCount(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		g := stoppedGuest(t, "ha")
		g.B.Host.Fail(inmemory.Describing, 1<<20)
		restart(g.B)
		awaitEvent(t, g.B, "b could not boot db: its toolstack fails")
		g.W.Await(func(s *v1.StatusResponse) bool {
			return s.Summary == "If a fails now, db cannot be started: b could not boot it."
		})

		g.B.Host.Fail(inmemory.Describing, 0)
		time.Sleep(6 * time.Second) // one check
		succeeds(t, g.W, "status")
	})
}

func TestHostThatIsTooSmallForAStoppedVMDoesNotCount(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		g := stoppedGuest(t, "ha")
		g.B.Host.Change(func(m *hypervisor.Machine) { m.Memory, m.Free, m.Balloons = 1<<30, 1<<20, false })
		restart(g.B)
		awaitEvent(t, g.B, "b could not boot db: it has 1 MiB of memory for the pool's VMs")
		g.W.Await(func(s *v1.StatusResponse) bool {
			return s.Summary == "If a fails now, db cannot be started: b could not boot it."
		})
	})
}
