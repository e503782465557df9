package disk

import (
	"bytes"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"holdfast/xen/disk/intentlog"
	"holdfast/xen/disk/layout"
	"holdfast/xen/disk/sums"
)

const smallExtent = 64 << 10

// shaped returns the place and the head of a copy whose disks were added in the given order.
func shaped(t *testing.T, folder string, disks ...Disk) (Place, intentlog.Head) {
	l := layout.Layout{Extent: smallExtent}
	for _, d := range disks {
		l.Sizes = append(l.Sizes, d.Size)
	}
	parts, err := l.Parts()
	require.NoError(t, err)
	head := intentlog.Head{Pool: "plant", Name: "db", VM: 1, Size: layout.Size(parts), ExtentSectors: smallExtent / Sector, Disks: l.Sizes}
	head.Extents = uint32((head.Size + smallExtent - 1) / smallExtent)
	return Place{Folder: filepath.Join(folder, "db"), CounterFile: filepath.Join(folder, "promises"), Disks: disks, Parts: parts}, head
}

// One change removes a disk, and adds a blank one and one with data. Nothing of the removed disk makes the copy look damaged.
func TestDisksAreAddedAndRemoved(t *testing.T) {
	folder, block := t.TempDir(), func(letter string) []byte { return bytes.Repeat([]byte(letter), sums.Block) }
	const second = smallExtent / Sector
	first, old := Disk{File: "data", Size: smallExtent}, Disk{File: "data-xvdb", Size: smallExtent}
	place, head := shaped(t, folder, first, old)
	c, err := Open(place, head)
	require.NoError(t, err)
	require.NoError(t, c.Write(0, block("A"), true))
	require.NoError(t, c.Write(second, block("B"), true))
	require.NoError(t, c.holes.set(map[int64]hole{smallExtent/sums.Block + 1: {Sum: untold}}))
	c.Forget(c.IntentLog().State().Marked)
	require.NoError(t, c.Close())
	promised := readDurabilityCounter(place.CounterFile)
	promised.Samples = []sample{{Sector: second, Former: sums.Of(make([]byte, Sector))}}
	require.NoError(t, writeDurably(place.devices(), place.CounterFile, promised))
	baseline, err := TakeBaseline(place, head, filepath.Join(folder, "baseline"), 7, false)
	require.NoError(t, err)

	image := filepath.Join(folder, "brought.img")
	require.NoError(t, os.WriteFile(image, block("D"), 0o600))
	old.KeptAs = "xvdb-old"
	place, head = shaped(t, folder, first, old, Disk{File: "data-xvdc", Size: smallExtent}, Disk{Path: image, Size: sums.Block})
	require.NoError(t, baseline.Check(t.Context(), place))
	require.False(t, baseline.Changed())

	for range 2 {
		c, err = Open(place, head)
		require.NoError(t, err)
		require.NoError(t, place.SetAsideRemoved())
		require.False(t, c.Lost())
		require.Empty(t, c.holes.of)
		marked := c.IntentLog().State().Marked
		require.True(t, marked.Has(3) && marked.Len() == 1, "only the disk with data needs a resync: %v", marked)
		for i, want := range []string{"A", "\x00", "\x00", "D"} {
			got := make([]byte, sums.Block)
			require.NoError(t, c.Read(uint64(i)*second, got))
			require.Equal(t, block(want), got)
		}
		require.NoError(t, c.Close())
	}
	require.NoError(t, Erase(place, 9))
	kept, err := os.ReadFile(filepath.Join(folder, "db.removed", "xvdb-old"))
	require.NoError(t, err)
	require.Equal(t, block("B"), kept[:sums.Block])
}
