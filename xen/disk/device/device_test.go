package device

import (
	"bytes"
	"io"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"
)

// TestFilesGrow: a file gets room for all of its new size, or stays as it is.
func TestFilesGrow(t *testing.T) {
	path := filepath.Join(t.TempDir(), "disk")
	require.NoError(t, os.WriteFile(path, []byte("content"), 0o600))
	require.ErrorIs(t, Extend(path, 1<<50), unix.ENOSPC)
	text, err := os.ReadFile(path)
	require.NoError(t, err)
	require.Equal(t, "content", string(text))
	require.NoError(t, Extend(path, 10_000))
	require.NoError(t, Extend(path, 9_000))
	size, err := SizeOf(path)
	require.NoError(t, err)
	require.EqualValues(t, 10_000, size)
}

// TestErrorsNameANewFile: people look for the file that an error names.
func TestErrorsNameANewFile(t *testing.T) {
	path := filepath.Join(t.TempDir(), "data")
	d, err := System.Create(path, 4096)
	require.NoError(t, err)
	require.NoError(t, d.Close())
	_, err = d.WriteAt(make([]byte, 512), 0)
	require.ErrorContains(t, err, path+":")
}

// TestRoomOfNewFolder: a host that has made no copy yet has the room of the place where its folder will be.
func TestRoomOfNewFolder(t *testing.T) {
	there := t.TempDir()
	free, err := Room(filepath.Join(there, "disks", "db"))
	require.NoError(t, err)
	require.Positive(t, free)
}

func TestBlank(t *testing.T) {
	path := filepath.Join(t.TempDir(), "disk")
	require.NoError(t, os.WriteFile(path, bytes.Repeat([]byte{7}, 10_000), 0o600))
	always := func(step func() error) error { return step() }
	require.NoError(t, Blank(path, 512, 9_728, always))
	text, err := os.ReadFile(path)
	require.NoError(t, err)
	require.Equal(t, append(append(bytes.Repeat([]byte{7}, 512), make([]byte, 9_216)...), bytes.Repeat([]byte{7}, 272)...), text)
	require.ErrorIs(t, Blank(path, 9_728, 10_240, always), ErrSize)
	require.True(t, Same(path, path))
	require.False(t, Same(path, filepath.Dir(path)))
}

// TestZerosAreNotWritten: where a file was never written to it takes no room when zeros are written. Elsewhere zeros replace what was there.
func TestZerosAreNotWritten(t *testing.T) {
	const size = 4 << 20
	path := filepath.Join(t.TempDir(), "disk")
	require.NoError(t, os.WriteFile(path, nil, 0o600))
	require.NoError(t, os.Truncate(path, size))
	d, err := System.Open(path, size)
	require.NoError(t, err)
	defer d.Close()
	zeros, ones := make([]byte, size/2), bytes.Repeat([]byte{1}, size/2)
	_, err = d.WriteAt(zeros, 0)
	require.NoError(t, err)
	require.NoError(t, d.Sync())
	var s unix.Stat_t
	require.NoError(t, unix.Stat(path, &s))
	require.Zero(t, s.Blocks)
	_, err = d.WriteAt(ones, size/4)
	require.NoError(t, err)
	_, err = d.WriteAt(zeros, size/2)
	require.NoError(t, err)
	require.NoError(t, d.Sync())
	text, err := os.ReadFile(path)
	require.NoError(t, err)
	require.Equal(t, append(append(make([]byte, size/4), ones[:size/4]...), zeros...), text)
}

// TestNoRoomForDisk: a disk for which there is no room leaves nothing behind. It has to leave some to others, and a small file hardly any.
func TestNoRoomForDisk(t *testing.T) {
	folder := t.TempDir()
	_, err := System.Create(filepath.Join(folder, "disk"), 1<<50)
	require.ErrorIs(t, err, unix.ENOSPC)
	left, err := os.ReadDir(folder)
	require.NoError(t, err)
	require.Empty(t, left)
	require.False(t, Fits(1<<30, 1<<30))
	require.True(t, Fits(1<<30, 1<<30+spare))
	require.True(t, Fits(1<<20, 2<<20))
}

// TestReadAmongOthers: it returns the same whether the kernel remembers all of a place, a part or nothing, and fails past the end.
func TestReadAmongOthers(t *testing.T) {
	const page, size = 4096, 4 * 4096
	d, err := System.Create(filepath.Join(t.TempDir(), "data"), size)
	require.NoError(t, err)
	defer d.Close()
	want := make([]byte, size)
	for at := range int64(size / page) { // so that the kernel can forget single pages
		part := want[at*page:][:page]
		copy(part, bytes.Repeat([]byte{byte(at + 1)}, page))
		_, err = d.WriteAt(part, at*page)
		require.NoError(t, err)
	}
	require.NoError(t, d.Sync())
	d.(*file).pacer.BeginRead()
	for _, remembered := range []int64{size, page, 0} {
		Evict(d, remembered, size)
		got := make([]byte, size)
		n, err := d.ReadAt(got, 0)
		require.NoError(t, err)
		require.Equal(t, want, got[:n])
	}
	_, err = d.ReadAt(make([]byte, 2*page), size-page)
	require.ErrorIs(t, err, io.EOF)
}
