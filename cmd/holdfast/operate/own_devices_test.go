package operate

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"holdfast/xen/testbed/daemontest"
)

// db's copy has left a, and its volume there is given to another VM. Later the pool chooses a again, by itself.
func TestFormerDeviceIsNotOverwritten(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		g := newDiskGuest(t, daemontest.Start(t), "ha")
		d := g.Join("d")
		hearsAll(d)
		succeeds(t, g.A, "migrate", "db", "--when-ready")
		awaitRedundantDB(g.B)
		succeeds(t, g.B, "move-copy", "db", "--from", "a", "--to", "d", "--when-ready")
		awaitRedundantDB(g.A)
		time.Sleep(3 * time.Second)

		g.fill(g.image, "W", diskBlocks)
		succeeds(t, g.A, "protect", "web", "none", "--from", configWithDisk(t, "web", g.image), "--boot", "--when-ready")
		succeeds(t, g.A, "stop", "web")
		succeeds(t, g.B, "move-copy", "db", "--from", "d", "--to", "a", "--when-ready")
		awaitRedundantDB(g.B)
		require.Equal(t, blocks{"W": diskBlocks}, g.holds(g.image))
		require.Equal(t, blocks{"A": diskBlocks}, g.holds(g.A.Copies("db")+"/data"))
	})
}

// The definition still names the device when the copy returns, as it does for a new machine with a former member's number.
func TestDeviceWithoutACopyIsNotOverwritten(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		g := newDiskGuest(t, daemontest.Start(t), "ha")
		g.A.PowerOff()
		awaitGuestOn(g.B)
		require.NoError(t, os.RemoveAll(g.A.Copies("db")))
		require.NoError(t, os.Remove(filepath.Join(filepath.Dir(g.image), "promises-db")))
		g.fill(g.image, "W", diskBlocks)
		g.A.PowerOn()
		awaitRedundantDB(g.B)
		require.Equal(t, blocks{"W": diskBlocks}, g.holds(g.image))
		require.Equal(t, blocks{"A": diskBlocks}, g.holds(g.A.Copies("db")+"/data"))
	})
}

// The stopped VM's volume is extended and filled from dom0, as by resize2fs or by dd of a larger image.
func TestGrowKeepsWhatDom0Wrote(t *testing.T) {
	keep, grow := []string{"keep-copy", "db", "--on", "a", "--confirm", "db"}, []string{"grow", "db", "--when-ready"}
	for name, commands := range map[string][][]string{"keep-copy first": {keep, grow}, "grow first": {grow, keep}} {
		daemontest.RunVirtual(t, name, func(t *testing.T) {
			g := stoppedGuest(t, "ha")
			g.fill(g.image, "R", 2*diskBlocks)
			time.Sleep(3 * time.Second)
			for _, command := range commands {
				succeeds(t, g.A, command...)
			}
			awaitRedundantDB(g.A)
			require.Equal(t, blocks{"R": 2 * diskBlocks}, g.holds(g.image))
			require.Equal(t, blocks{"R": 2 * diskBlocks}, g.holds(g.copyOn(g.B)))
		})
	}
	daemontest.RunVirtual(t, "the device was away meanwhile", func(t *testing.T) {
		g := stoppedGuest(t, "ha")
		g.fill(g.image, "R", 2*diskBlocks)
		succeeds(t, g.A, keep...)
		awaitRedundantDB(g.A)
		g.A.PowerOff()
		awaitGuestOn(g.B)
		require.NoError(t, os.Rename(g.image, g.image+".away"))
		g.A.PowerOn()
		time.Sleep(5 * time.Second)
		require.NoError(t, os.Rename(g.image+".away", g.image))
		awaitRedundantDB(g.B)
		succeeds(t, g.A, "migrate", "db", "--when-ready")
		awaitRedundantDB(g.A)
		succeeds(t, g.A, grow...)
		require.Equal(t, blocks{"R": 2 * diskBlocks}, g.holds(g.image))
	})
	daemontest.RunVirtual(t, "on the secondary", func(t *testing.T) {
		g := stoppedGuest(t, "ha")
		g.fill(g.image, "R", 2*diskBlocks)
		succeeds(t, g.A, keep...)
		awaitRedundantDB(g.A)
		succeeds(t, g.A, "migrate", "db", "--when-ready")
		awaitRedundantDB(g.B)
		why := isRefused(t, g.B, "grow", "db", "xvda", fmt.Sprint(2*diskBlocks*blockBytes>>20, "M"))
		require.Contains(t, why, "has data in the added space")
		require.Equal(t, blocks{"R": 2 * diskBlocks}, g.holds(g.image))
	})
}
