package image

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"holdfast/xen/base/cpio"
)

func TestServiceThatIsNotKnown(t *testing.T) {
	_, err := BuildService(t.Context(), options(t), "mysql")
	require.ErrorIs(t, err, ErrService)
	require.ErrorContains(t, err, `"mysql"; there are ["postgres" "redis"]`)
}

func TestServicePackageThatIsNotToBeHad(t *testing.T) {
	inPath(t, map[string]string{"apt-get": "#!/bin/sh\necho 'E: Unable to locate package redis-server' >&2; exit 100\n"})
	_, err := BuildService(t.Context(), options(t), "redis")
	require.ErrorIs(t, err, ErrPackage)
	require.ErrorContains(t, err, "Unable to locate package redis-server")
}

// TestSameFolderGivesSameFileSystem needs mke2fs, which every Debian system has.
func TestSameFolderGivesSameFileSystem(t *testing.T) {
	if _, err := systemTool("mke2fs"); err != nil {
		t.Skip(err)
	}
	root := t.TempDir()
	tree := &cpio.Tree{}
	require.NoError(t, tree.File("usr/bin/x", 0o755, cpio.FromBytes([]byte("program"))))
	require.NoError(t, tree.Link("bin", "usr/bin"))
	require.NoError(t, tree.Unpack(root))
	// mke2fs reads the folder, and the kernel notes that of files whose last reading is older than their last change.
	read := []unix.Timespec{{Sec: time.Now().Add(time.Hour).Unix()}, {Nsec: unix.UTIME_OMIT}}
	require.NoError(t, filepath.WalkDir(root, func(path string, _ fs.DirEntry, err error) error {
		return errors.Join(err, unix.UtimesNanoAt(unix.AT_FDCWD, path, read, unix.AT_SYMLINK_NOFOLLOW))
	}))
	make := func() []byte {
		name := filepath.Join(t.TempDir(), "fs")
		require.NoError(t, makeExt4(t.Context(), root, name, 8<<20))
		text, err := os.ReadFile(name)
		require.NoError(t, err)
		return text
	}
	first, second := make(), make()
	require.Len(t, first, 8<<20)
	require.True(t, string(first) == string(second))
	require.Equal(t, []byte{0x53, 0xef}, first[0x438:0x43a], "the mark of ext4")
}
