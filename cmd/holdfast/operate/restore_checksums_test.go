package operate

import (
	"errors"
	"os"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"holdfast/xen/testbed/daemontest"
)

// A restored block goes bad while the other host is away. The resync must not put it over that host's good one.
func TestRestoredDiskHasChecksums(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		g, backup := backedUpGuest(t, daemontest.Start(t), "ha")
		succeeds(t, g.A, "restore", "db", backup, "--confirm", "db")
		g.serves(g.A, inBackup)
		g.B.PowerOff()
		time.Sleep(6 * time.Second)
		image, err := os.OpenFile(g.image, os.O_WRONLY, 0)
		require.NoError(t, err)
		_, err = image.WriteAt([]byte("rot"), 40_000)
		require.NoError(t, errors.Join(err, image.Close()))
		g.writes(g.A, "B", 1)
		g.B.PowerOn()
		time.Sleep(time.Minute)
		g.serves(g.A, inBackup)
		require.Regexp(t, `LAST VERIFIED IN FULL\na +0m ago\nb +0m ago`, succeeds(t, g.A, "status", "db"))
	})
}
