package disk

import (
	"bytes"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"holdfast/xen/disk/device"
)

func TestCheckWritableNoticesEveryFailure(t *testing.T) {
	// The first operation is the read, whose failure does not count. Then the disk and the log are each written and synced.
	for works := 1; works <= 5; works++ {
		m := newMachine(t, t.TempDir(), 1)
		m.write(0, 3, true)
		m.let(works)
		err := m.copy.CheckWritable()
		m.let(-1)
		if works < 5 {
			require.ErrorIs(t, err, unix.EIO, "after %d operations", works)
		} else {
			require.NoError(t, err)
		}
		m.check()
		_ = m.copy.Abandon()
	}
}

func TestCheckDurableLeavesItsFailureToTheGuest(t *testing.T) {
	m := newMachine(t, t.TempDir(), 1)
	defer m.copy.Abandon()
	m.write(0, 3, false)
	m.let(0)
	require.ErrorIs(t, m.copy.CheckDurable(), unix.EIO)
	m.let(-1)
	require.ErrorIs(t, m.copy.Flush(), unix.EIO)
	require.NoError(t, m.copy.Flush())
	require.ErrorIs(t, m.copy.CheckDurable(), unix.EIO, "the write may be in the page cache alone")
}

// Only a write that allocates a block can tell that a file system is full.
func TestCheckWritableFillsAHole(t *testing.T) {
	m := newMachine(t, t.TempDir(), 1)
	defer m.copy.Abandon()
	path, content := filepath.Join(t.TempDir(), "sparse"), make([]byte, testSize)
	data := bytes.Repeat([]byte{7}, 8192)
	copy(content, data)
	require.NoError(t, os.WriteFile(path, data, 0o600))
	require.NoError(t, os.Truncate(path, testSize))
	sparse, err := device.System.Open(path, testSize)
	require.NoError(t, err)
	require.NoError(t, m.copy.data.Close())
	m.copy.data = sparse
	hole := device.NextHole(sparse, 0)
	if hole == 0 {
		t.Skip("the file system reports no hole in so small a file")
	}

	require.NoError(t, m.copy.CheckWritable())
	require.NotEqual(t, hole, device.NextHole(sparse, 0))
	got, err := os.ReadFile(path)
	require.NoError(t, err)
	require.Equal(t, content, got)
}
