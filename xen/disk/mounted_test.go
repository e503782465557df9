package disk

import (
	"os"
	"path/filepath"
	"strconv"
	"sync"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"holdfast/xen/disk/claim"
)

// TestCopiesWaitForTheirFileSystem: where it is not mounted no copy is made in its place.
func TestCopiesWaitForTheirFileSystem(t *testing.T) {
	other, err := os.MkdirTemp("/dev/shm", "holdfast")
	if err != nil {
		t.Skip("no other file system here: ", err)
	}
	defer os.RemoveAll(other)
	home, system := filepath.Join(t.TempDir(), "copies"), t.TempDir()
	var first, here unix.Stat_t
	require.NoError(t, unix.Stat("/", &first))
	require.NoError(t, unix.Stat(system, &here))
	if first.Dev != here.Dev {
		t.Skip("temporary files are not on the first file system here")
	}
	place := Place{Folder: filepath.Join(home, "db"), Disks: []Disk{{File: "data", Size: testSize}}, Mounted: filepath.Join(t.TempDir(), "mounted")}
	lies := func(where string) error {
		_ = os.Remove(home)
		require.NoError(t, os.Symlink(where, home))
		c, err := Open(place, testHead())
		if err == nil {
			require.NoError(t, c.Close())
		}
		return err
	}
	require.NoError(t, lies(system), "copies may be on the system disk")
	require.NoError(t, lies(other))
	require.NoError(t, os.RemoveAll(filepath.Join(system, "db")))
	require.ErrorIs(t, lies(system), ErrNotMounted)
	require.NoDirExists(t, filepath.Join(system, "db"))
	require.NoError(t, lies(other))
	require.ErrorIs(t, lies(system), ErrNotMounted)
	require.NoError(t, os.Remove(place.Mounted))
	require.NoError(t, lies(system))
}

// The daemons of many pools run in one test process, each pool in a bubble of its own. A lock that they shared would end the process.
func TestHostsRememberTheirFileSystemsIndependently(t *testing.T) {
	for host := range 4 {
		t.Run(strconv.Itoa(host), func(t *testing.T) {
			t.Parallel()
			home, err := os.MkdirTemp("/dev/shm", "holdfast")
			if err != nil {
				t.Skip("no other file system here: ", err)
			}
			defer os.RemoveAll(home)
			synctest.Test(t, func(t *testing.T) { rememberConcurrently(t, home) })
		})
	}
}

// rememberConcurrently has several copies of one host find out at once that their folder is on a file system of its own.
func rememberConcurrently(t *testing.T, home string) {
	state := t.TempDir()
	claims, err := claim.Load(state, "member", nil)
	require.NoError(t, err)
	mounted := filepath.Join(state, "mounted")
	for range 10 {
		var copies sync.WaitGroup
		for _, name := range []string{"db", "web", "app"} {
			place := Place{Folder: filepath.Join(home, name), Mounted: mounted}
			place.Devices = claims.Access(claim.Owner{Name: name}, place.Folder, mounted)
			copies.Go(func() { assert.NoError(t, place.CheckMounted()) })
		}
		copies.Wait()
		remembered, err := os.ReadFile(mounted)
		require.NoError(t, err)
		require.Equal(t, home, string(remembered))
		require.NoError(t, os.Remove(mounted))
	}
}

func TestMountPointOnASeparateVar(t *testing.T) {
	state, err := os.MkdirTemp("/dev/shm", "holdfast")
	if err != nil {
		t.Skip("no other file system here: ", err)
	}
	defer os.RemoveAll(state)
	home := filepath.Join(state, "disks")
	place := Place{Folder: filepath.Join(home, "db"), Mounted: filepath.Join(state, "mounted")}
	require.NoError(t, os.WriteFile(place.Mounted, []byte(home+"\nmount-point\n"), 0o600))
	require.NoError(t, os.Symlink("/", home)) // stands for a mount
	require.NoError(t, place.CheckMounted())
	require.NoError(t, os.Remove(home))
	require.ErrorIs(t, place.CheckMounted(), ErrNotMounted)
}
