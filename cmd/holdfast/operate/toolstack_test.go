package operate

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/testbed/daemontest"
	inmemory "holdfast/xen/testbed/memory"
)

func hangToolstack(m *daemontest.Member) {
	m.Host.HangToolstack(true)
	time.Sleep(20 * time.Second) // its evidence expires
}

func TestEvacuationWaitsForTheOtherToolstack(t *testing.T) {
	for _, level := range []string{"ha", "ft"} {
		daemontest.RunVirtual(t, level, func(t *testing.T) {
			g := createdGuest(t, level)
			guest := g.A.Host.Guest("db")
			hangToolstack(g.B)
			succeeds(t, g.A, "maintain", "--until-boot", "--no-wait") // unlike other maintenance, this is never refused
			time.Sleep(30 * time.Second)
			require.Equal(t, "a", find(g.W.Status(), "db").RunsOn)
			require.Same(t, guest, g.A.Host.Guest("db"))

			g.B.Host.HangToolstack(false)
			g.W.Await(stateOfVM("db", v1.VM_ONE_COPY, "b")) // a is about to shut down
		})
	}
}

func TestHostShutdownStopsAGuestThatTheOtherToolstackCannotTake(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		g := createdGuest(t, "ft")
		hangToolstack(g.B)
		require.Contains(t, succeeds(t, g.A, "maintain", "--until-boot", "--dry-run"), "shut down until the host has booted")
		require.Contains(t, succeeds(t, g.A, "maintain", "--until-boot"), "db is off until this machine has booted.")
	})
}

func TestFailBackNeedsTheToolstackOfItsTarget(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		s := newTwoSites(t)
		s.loseSite()
		s.regainSite()
		guest := s.C.Host.Guest("db")
		hangToolstack(s.A)
		hangToolstack(s.B)
		require.Contains(t, isRefused(t, s.C, "fail-back", "db", "--dry-run"), "could not boot db")
		require.Contains(t, isRefused(t, s.C, "fail-back", "db"), "could not boot db")
		require.Same(t, guest, s.C.Host.Guest("db"))
	})
}

func TestGuestOutlivesXenstored(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		g := createdGuest(t, "ft")
		guest := g.A.Host.Guest("db")
		g.A.Host.Fail(inmemory.Remembering, 1<<20)
		g.A.Host.Fail(inmemory.Balking, 1<<20) // checkpoints need it too
		time.Sleep(30 * time.Second)
		require.Same(t, guest, g.A.Host.Guest("db"))
		require.Equal(t, v1.VM_ONE_COPY, find(g.W.Status(), "db").State)
		g.writes(g.A, "B", 1)
	})
}

func TestStuckGuestIsKeptIfTheOtherToolstackHasFailed(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		g := createdGuest(t, "ft")
		guest := g.A.Host.Guest("db")
		hangToolstack(g.B)
		guest.HangDeviceModel(true)
		time.Sleep(time.Minute)
		guest.HangDeviceModel(false)
		require.Same(t, guest, g.A.Host.Guest("db"))
		g.writes(g.A, "B", 1)
	})
}
