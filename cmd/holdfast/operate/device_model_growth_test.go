package operate

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"holdfast/xen/testbed/daemontest"
)

func TestGuestWhoseQEMUHasGrownMigrates(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		g := createdGuest(t, "ft")
		guest, twin := g.A.Host.Guest("db"), g.B.Host.Guest("db")
		guest.GrowDeviceModel(0.1)
		time.Sleep(65 * time.Minute)
		require.Same(t, guest, g.A.Host.Guest("db"), "dom0 has enough left")

		guest.GrowDeviceModel(0.13)
		twin.GrowDeviceModel(0.13)
		time.Sleep(2 * time.Minute)
		require.Contains(t, succeeds(t, g.A, "events"), "has grown with its checkpoints")
		awaitRedundantOn(g.Pool, "db", "b")
		time.Sleep(5 * time.Minute)
		require.Same(t, twin, g.B.Host.Guest("db"), "it has neither booted nor moved back at once")
	})
}

func TestGuestThatCannotLeaveItsGrownQEMUGetsLevelHA(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		g := createdGuest(t, "ft")
		guest := g.A.Host.Guest("db")
		time.Sleep(time.Minute) // growth counts from the first measurement
		g.B.Host.HangToolstack(true)
		guest.GrowDeviceModel(0.2)
		time.Sleep(125 * time.Minute)
		require.Equal(t, "ft", find(g.A.Status(), "db").Level, "dom0 has enough left")

		guest.GrowDeviceModel(0.26)
		time.Sleep(12 * time.Minute)
		require.Contains(t, succeeds(t, g.A, "events"), "db now has level ha")
		require.Equal(t, "ha", find(g.A.Status(), "db").Level)
		require.Same(t, guest, g.A.Host.Guest("db"))
	})
}
