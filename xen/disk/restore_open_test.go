package disk

import (
	"bytes"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"holdfast/xen/disk/intentlog"
	"holdfast/xen/disk/layout"
	"holdfast/xen/disk/sums"
	"holdfast/xen/testbed/tools"
)

const revertedSize = 4 << 20

var stagedBlock = bytes.Repeat([]byte("new!"), sums.Block/4)

// revertedCopy returns a closed copy that has been overwritten by a stage with block 1, and a damaged block 3.
func revertedCopy(t *testing.T, folder string) (Place, intentlog.Head) {
	head := intentlog.Head{Pool: "plant", Name: "db", VM: 1, Size: revertedSize, Extents: 4, ExtentSectors: 1 << 20 / Sector}
	p := Place{
		Folder: filepath.Join(folder, "db"), Disks: []Disk{{File: "data", Size: revertedSize}},
		Parts: []layout.Part{{Size: revertedSize, Room: revertedSize}},
	}
	c, err := Open(p, head)
	require.NoError(t, err)
	require.NoError(t, c.Write(0, bytes.Repeat([]byte("old!"), sums.Block*2), true))
	stage, err := c.NewStage(p, "X")
	require.NoError(t, err)
	data, table, err := stage.Devices()
	require.NoError(t, err)
	for _, block := range []int64{1, 3} {
		_, err = data.WriteAt(stagedBlock, block*sums.Block)
		require.NoError(t, err)
	}
	require.NoError(t, table.Write(1, []sums.Sum{sums.Of(stagedBlock), 0, sums.Of(stagedBlock) + 1}))
	require.NoError(t, stage.Sync())
	require.NoError(t, stage.Close())
	require.NoError(t, c.Close())
	require.NoError(t, BeginRestore(p, "X"))
	_, err = FinishRestore(t.Context(), p, nil)
	require.NoError(t, err)
	return p, head
}

func TestReflinkedRestoreKeepsChecksumsAndReservedSpace(t *testing.T) {
	p, head := revertedCopy(t, tools.XFS(t, 1<<30))
	c, err := OpenRestored(p, head, true)
	require.NoError(t, err)
	require.NoError(t, c.Abandon())
	c, err = Open(p, head)
	require.NoError(t, err)
	defer c.Close()

	b, zeros := make([]byte, sums.Block), make([]byte, sums.Block)
	for block, want := range map[uint64][]byte{0: zeros, 1: stagedBlock, 2: zeros, 7: zeros} {
		require.NoError(t, c.Read(block*sums.Block/Sector, b))
		require.Equal(t, want, b, "block %d", block)
	}
	require.ErrorIs(t, c.Read(3*sums.Block/Sector, b), ErrWrong)
	var stat unix.Stat_t
	require.NoError(t, unix.Stat(filepath.Join(p.Folder, "data"), &stat))
	require.GreaterOrEqual(t, stat.Blocks*512, int64(revertedSize))
}

func TestOnlyAPairedRestoreClearsTheWriteIntent(t *testing.T) {
	for name, test := range map[string]struct {
		paired          bool
		change          func(*Place, *intentlog.Head)
		marked, changed int
	}{
		"paired":    {true, func(*Place, *intentlog.Head) {}, 0, 4},
		"alone":     {false, func(*Place, *intentlog.Head) {}, 4, 0},
		"stale":     {true, func(p *Place, _ *intentlog.Head) { p.Stale = true }, 4, 0},
		"recovery":  {true, func(p *Place, _ *intentlog.Head) { p.Supersedes = 1 }, 4, 0},
		"made anew": {true, func(_ *Place, h *intentlog.Head) { h.Made++ }, 4, 0},
	} {
		t.Run(name, func(t *testing.T) {
			p, head := revertedCopy(t, t.TempDir())
			test.change(&p, &head)
			c, err := OpenRestored(p, head, test.paired)
			require.NoError(t, err)
			defer c.Close()
			require.Equal(t, test.marked, c.IntentLog().State().Marked.Len())
			require.Equal(t, test.changed, c.IntentLog().State().Changed.Len())
			require.False(t, Restoring(p))
		})
	}
}
