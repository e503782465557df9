package operate

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/testbed/daemontest"
)

func TestMoveCopyWaitsForTheNewCopy(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		g := createdGuest(t, "ha")
		g.writes(g.A, "A", diskBlocks)
		c, repair := joinUnwritable(g.Pool, "c")
		time.AfterFunc(20*time.Second, repair)
		require.Contains(t, succeeds(t, g.A, "move-copy", "db", "--from", "b", "--to", "c", "--when-ready"), "The second copy of db is on c.")
		require.Equal(t, blocks{"A": diskBlocks}, g.holds(g.copyOn(c)))
	})
}

func TestProtectNoneWaitsForItsEffect(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		g := createdGuest(t, "ft")
		require.Contains(t, succeeds(t, g.W, "protect", "db", "none"), "db runs on a.")
		require.Equal(t, v1.VM_UNPROTECTED, find(g.W.Status(), "db").State)
	})
}

func TestForceStartWaitsUntilTheVMRuns(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		s := newStalledMove(t, byMoveCopy)
		s.A.PowerOff()
		time.Sleep(10 * time.Second)
		require.Contains(t, succeeds(t, s.B, "force-start", "db", "--on", "b", "--confirm", "db", "--when-ready"), "db runs on b.")
		require.NotNil(t, s.B.Host.Guest("db"))
	})
}
