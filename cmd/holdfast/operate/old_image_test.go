package operate

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/disk/device"
	"holdfast/xen/disk/intentlog"
	"holdfast/xen/testbed/daemontest"
)

// imageOf returns a machine that has what a host's system disk has now, with its log and its copies.
func (g *diskGuest) imageOf(m *daemontest.Member) *daemontest.Member {
	g.awaitNoIntent(m)
	m.Stop()
	image := g.Clone(m)
	m.Start()
	hearsAll(m)
	return image
}

// awaitNoIntent waits until a host's write intent is empty. An extent in it would be resynced whatever the copy's age.
func (g *diskGuest) awaitNoIntent(m *daemontest.Member) {
	snapshot := filepath.Join(g.t.TempDir(), "marks") // the daemon has the file to itself
	require.EventuallyWithT(g.t, func(t *assert.CollectT) {
		data, err := os.ReadFile(filepath.Join(m.Copies("db"), "marks"))
		require.NoError(t, err)
		require.NoError(t, os.WriteFile(snapshot, data, 0o600))
		d, err := device.System.Open(snapshot, 0)
		require.NoError(t, err)
		defer d.Close()
		records, err := intentlog.Open(d)
		require.NoError(t, err)
		assert.Zero(t, records.State().Marked.Len())
		assert.NoError(t, records.Detach())
	}, time.Minute, 50*time.Millisecond)
}

// reboots has the guest stop and start on a. The resync after that clears the write intent.
func (g *diskGuest) reboots(want blocks) {
	succeeds(g.t, g.A, "stop", "db")
	succeeds(g.t, g.A, "start", "db", "--when-ready")
	g.serves(g.A, want)
	g.awaitNoIntent(g.A)
}

// TestHostFromOldImage: b returns with an old log and the copy that fits it. The pool is redundant only when that copy
// has been resynced in full, so the guest finds all its writes after a failover.
func TestHostFromOldImage(t *testing.T) { daemontest.Virtual(t, testHostFromOldImage) }

func testHostFromOldImage(t *testing.T) {
	g := newDiskGuest(t, daemontest.Start(t), "ha")
	restored := g.imageOf(g.B)
	g.serves(g.A, blocks{"A": diskBlocks})
	g.writes(g.A, "B", diskBlocks)
	g.reboots(blocks{"B": diskBlocks})

	g.B.PowerOff()
	g.A.Await(func(s *v1.StatusResponse) bool { return find(s, "db").State == v1.VM_ONE_COPY })
	require.Equal(t, blocks{"A": diskBlocks}, g.holds(g.copyOn(restored)))
	restored.Start()
	g.A.Await(func(s *v1.StatusResponse) bool { return s.Redundant })
	require.Equal(t, blocks{"B": diskBlocks}, g.holds(g.copyOn(restored)))
	awaitEvent(t, restored, "its host's log went back")
	restored.Await(func(s *v1.StatusResponse) bool { return s.Redundant })

	g.A.PowerOff()
	restored.Await(runsOn("b"))
	require.Equal(t, blocks{"B": diskBlocks}, g.reads(restored))
}

// TestOnlyCopyFromOldImage: the host that was restored had the only copy in sync. The VM does not start from it unasked.
func TestOnlyCopyFromOldImage(t *testing.T) { daemontest.Virtual(t, testOnlyCopyFromOldImage) }

func testOnlyCopyFromOldImage(t *testing.T) {
	g := newDiskGuest(t, daemontest.Start(t), "ha")
	restored := g.imageOf(g.B)
	g.serves(g.A, blocks{"A": diskBlocks})
	g.writes(g.A, "B", diskBlocks)
	g.A.PowerOff()
	g.B.Await(runsOn("b"))
	g.W.Await(func(s *v1.StatusResponse) bool { return find(s, "db").RunsOn == "b" })
	g.B.PowerOff()

	g.A.PowerOn()
	restored.Start()
	awaitEvent(t, g.A, "The copy of db on b is out of date: the copy on a has newer writes")
	hearsAll(g.A)
	out, _, _ := holdfast(t, g.A.Socket, "status")
	require.Contains(t, out, "db is not running.")
	require.Contains(t, out, "holdfast force-start db --on a")
	succeeds(t, g.A, "force-start", "db", "--on", "a", "--confirm", "db", "--when-ready")
	g.B = restored
	g.serves(g.A, blocks{"B": diskBlocks})
}

// runsOn holds when db runs on a host, with one copy.
func runsOn(host string) func(*v1.StatusResponse) bool {
	return func(s *v1.StatusResponse) bool {
		v := find(s, "db")
		return v.RunsOn == host && v.State == v1.VM_ONE_COPY
	}
}
