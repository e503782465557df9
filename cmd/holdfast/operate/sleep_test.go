package operate

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/testbed/daemontest"
)

func TestSleepingGuestIsNamedAndLeftAlone(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		g, asleep := createdGuest(t, "ha"), listsToDo("ASLEEP")
		require.Contains(t, g.A.Host.Config("db"), "acpi_s3 = 0\nacpi_s4 = 0\n")
		guest := g.A.Host.Guest("db")
		guest.SetAsleep(true)
		g.W.Await(asleep)
		time.Sleep(time.Minute)
		require.Contains(t, succeeds(t, g.W, "status"), "its guest is asleep")
		require.Same(t, guest, g.A.Host.Guest("db"))

		guest.SetAsleep(false)
		g.W.Await(func(s *v1.StatusResponse) bool { return !asleep(s) })
	})
}
