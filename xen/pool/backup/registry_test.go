package backup

import (
	"context"
	"os"
	"path/filepath"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"
)

func TestPoolWideFolderStaysWithinItsRoot(t *testing.T) {
	base := t.TempDir()
	for _, name := range []string{"mnt/nas", "mnt2", "private"} {
		require.NoError(t, os.MkdirAll(filepath.Join(base, name), 0o700))
		require.NoError(t, os.WriteFile(filepath.Join(base, name, acceptFile), nil, 0o600))
	}
	for link, target := range map[string]string{"mnt/in": "nas", "mnt/out": "..", "media": "mnt"} {
		require.NoError(t, os.Symlink(target, filepath.Join(base, link)))
	}
	r := &Registry{roots: []string{base + "/mnt/", base + "/media"}}
	for path, want := range map[string]string{
		"/mnt":                "",
		"/mnt/nas":            "",
		"/mnt/in":             "",
		"/media/nas":          "",
		"/mnt2":               "is not allowed",
		"/mnt/../private":     "is not allowed",
		"/missing":            "is not allowed",
		"/mnt/out/private":    "leads out of",
		"/mnt/out/../private": "no such file",
	} {
		d, err := r.resolve("nas", PoolWide{Folders: map[string]string{"nas": base + path}})
		if err == nil {
			_, err = folder(d.Folder).list(d.root, nil)
		}
		if want == "" {
			assert.NoError(t, err, path)
		} else {
			assert.ErrorContains(t, err, want, path)
		}
	}
}

func TestPoolWideFolderNeedsAMount(t *testing.T) {
	path := t.TempDir()
	if point, err := folder(path).mountPoint(); err != nil || point != "/" {
		t.Skip("temporary files are not on the root file system")
	}
	d, err := (&Registry{roots: []string{path}}).resolve("nas", PoolWide{Folders: map[string]string{"nas": path}})
	require.NoError(t, err)
	_, err = d.checkMounted("a", nil)
	require.ErrorContains(t, err, "is on the system disk")
	if err := unix.Mount("none", path, "tmpfs", 0, "size=1m"); err != nil {
		t.Skipf("only root can mount a file system: %v", err)
	}
	t.Cleanup(func() { assert.NoError(t, unix.Unmount(path, unix.MNT_DETACH)) })
	_, err = d.checkMounted("a", nil)
	assert.NoError(t, err)
}

func TestOnlyCompleteBackupsAreListed(t *testing.T) {
	path, whole := t.TempDir(), archiveOf(t, "db", monday)
	for name, data := range map[string][]byte{
		"renamed": whole, "cut.tar": whole[:len(whole)-512], "empty.tar": nil, ".holdfast-x-1.partial": whole,
		"\xff.tar": whole, "escape.tar": archiveOf(t, "\x1b[2J", monday),
	} {
		require.NoError(t, os.WriteFile(filepath.Join(path, name), data, 0o600))
	}
	require.NoError(t, os.Symlink(filepath.Join(path, "renamed"), filepath.Join(path, "link.tar")))
	require.NoError(t, unix.Mkfifo(filepath.Join(path, "fifo.tar"), 0o600))
	files, err := folder(path).list("", nil)
	require.NoError(t, err)
	require.Len(t, files, 1)
	assert.Equal(t, "db", files["renamed"].VM)
	dir, err := os.OpenRoot(path)
	require.NoError(t, err)
	defer dir.Close()
	for _, name := range []string{"link.tar", "fifo.tar", "../" + filepath.Base(path) + "/renamed"} {
		_, err := inspectFile(dir, name)
		assert.Error(t, err, name)
	}

	require.NoError(t, os.Truncate(filepath.Join(path, "renamed"), 4096))
	files, err = folder(path).list("", files)
	require.NoError(t, err)
	assert.Empty(t, files, "a file that has changed is read again")
}

func TestHungFolderHoldsOneScan(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, responds := &scanner{turn: make(chan struct{}, 1)}, make(chan struct{})
		var begun atomic.Int32
		scan := func() error {
			ctx, cancel := context.WithTimeout(t.Context(), scanTimeout)
			defer cancel()
			_, err := s.run(ctx, func(map[string]File) (map[string]File, error) {
				begun.Add(1)
				<-responds
				return nil, nil
			})
			return err
		}
		for range 3 {
			assert.ErrorIs(t, scan(), context.DeadlineExceeded)
		}
		assert.EqualValues(t, 1, begun.Load())
		close(responds)
		assert.NoError(t, scan())
	})
}

func TestManualBackupsAreOutsideRetention(t *testing.T) {
	f, manual := folder(t.TempDir()), manualSeries("plant", "db", "nas")
	for i := range 4 {
		night := monday.Add(time.Duration(i) * day)
		f.backUp(t, night)
		for _, instant := range []time.Time{night.Add(time.Hour), night.Add(time.Hour + 20*time.Millisecond)} {
			require.NoError(t, put(t.Context(), f, manual, archiveOf(t, "db", instant), instant))
		}
	}
	assert.Len(t, f.names(t), nightly.Keep+8)
	assert.Contains(t, f.names(t), nightly.fileName(monday.Add(2*day)))
}

func TestFolderBecomesALinkDuringABackup(t *testing.T) {
	s, outside := nightly, folder(filepath.Join(t.TempDir(), "moved"))
	s.root = t.TempDir()
	f := folder(filepath.Join(s.root, "nas"))
	require.NoError(t, os.Mkdir(string(f), 0o700))
	u, err := f.begin(t.Context(), s)
	require.NoError(t, err)
	_, err = u.Write(archiveOf(t, "db", monday))
	require.NoError(t, err)

	require.NoError(t, os.Rename(string(f), string(outside)))
	require.NoError(t, os.Symlink(string(outside), string(f)))
	before := outside.names(t)
	_, committed := u.commit(monday)
	u.close()
	_, begun := f.begin(t.Context(), s)
	for _, err := range []error{committed, begun, f.prune(t.Context(), s, monday)} {
		assert.ErrorContains(t, err, "symbolic link")
	}
	assert.Equal(t, before, outside.names(t))
}
