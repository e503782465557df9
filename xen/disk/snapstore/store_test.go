package snapstore

import (
	"bytes"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"holdfast/faults"
	"holdfast/xen/disk"
	"holdfast/xen/disk/archive"
	"holdfast/xen/disk/claim"
	"holdfast/xen/disk/device"
	"holdfast/xen/testbed/storage"
	"holdfast/xen/testbed/tools"
)

var content = bytes.Repeat([]byte("snapshot"), (2*Chunk+512)/8)

// memory is a Source with content.
type memory struct{}

func (memory) Finish() error { return nil }

func (memory) Fill(p *Piece) error {
	p.Shorten(Chunk)
	return p.Replace(0, bytes.NewReader(content[p.Offset:]))
}

func newStore(t *testing.T, folder string, opener device.Opener) *Store {
	claims, err := claim.Load(t.TempDir(), "member", opener)
	require.NoError(t, err)
	return New(folder, claims, func() error { return nil })
}

func manifest(id string) *Manifest {
	return &Manifest{ID: id, Manifest: archive.Manifest{VM: "db", Disks: []archive.Disk{{Name: "xvda", Size: int64(len(content))}}}}
}

func create(t *testing.T, s *Store, id string, o Options) error {
	m := manifest(id)
	return s.Create(*m, func(to []Target) error { return Copy(t.Context(), memory{}, m.Disks, to, o) })
}

// intact returns the IDs of all snapshots, which must have the content.
func intact(t *testing.T, s *Store) (ids []string) {
	all, err := s.List()
	require.NoError(t, err)
	for _, m := range all {
		opened, err := s.Open(m.ID)
		require.NoError(t, err)
		got := make([]byte, len(content))
		require.NoError(t, errors.Join(opened.ReadAt(0, got, 0), opened.Close()))
		require.True(t, bytes.Equal(content, got))
		ids = append(ids, m.ID)
	}
	return ids
}

func TestPowerCut(t *testing.T) {
	disks, err := storage.New(t.TempDir(), 1)
	require.NoError(t, err)
	s := newStore(t, disks.Copies(), disks.Mount())
	require.NoError(t, errors.Join(create(t, s, "kept", Options{}), create(t, s, "removed", Options{}), s.Remove("removed")))
	disks.CrashAfterRename(func() {})
	require.Error(t, create(t, s, "cut", Options{}))
	require.NoError(t, disks.PowerOff(faults.UnsyncedLost))

	s = newStore(t, disks.Copies(), nil)
	require.Equal(t, []string{"kept"}, intact(t, s))
	partial := s.Path(manifest("cut")) + partialSuffix
	require.DirExists(t, partial)
	require.NoError(t, s.Sweep())
	require.NoDirExists(t, partial)
}

func TestUnfinishedIsNeitherListedNorSwept(t *testing.T) {
	s := newStore(t, t.TempDir(), nil)
	require.NoError(t, create(t, s, "a", Options{Progress: func(uint32) {
		require.Empty(t, intact(t, s))
		require.NoError(t, s.Sweep())
		require.ErrorIs(t, create(t, s, "a", Options{}), errBusy)
	}}))
	require.NoError(t, s.Create(*manifest("a"), func([]Target) error { return errors.New("it is written again") }))
	require.Equal(t, []string{"a"}, intact(t, s))
}

func TestIncompleteIsKeptUntilReplaced(t *testing.T) {
	s := newStore(t, t.TempDir(), nil)
	truncate := func(path string) error { return errors.Join(os.Chmod(path, 0o600), os.Truncate(path, 1)) }
	require.NoError(t, create(t, s, "a", Options{}))
	for _, name := range []string{manifestFile, "xvda.raw", "xvda.sums"} {
		for _, damage := range []func(string) error{os.Remove, truncate} {
			require.NoError(t, damage(filepath.Join(s.Path(manifest("a")), name)))
			require.Empty(t, intact(t, s))
			_, err := s.Open("a")
			require.ErrorIs(t, err, fs.ErrNotExist)
			require.NoError(t, s.Sweep())
			require.DirExists(t, s.Path(manifest("a")))
			require.NoError(t, create(t, s, "a", Options{}))
			require.Equal(t, []string{"a"}, intact(t, s))
		}
	}
}

func TestRefusals(t *testing.T) {
	s := newStore(t, t.TempDir(), nil)
	newer, misnamed := manifest("a"), manifest("a")
	newer.Format, misnamed.Disks[0].Name = format+1, "x/y"
	for _, m := range []*Manifest{manifest(""), manifest("a/b"), newer, misnamed} {
		require.Error(t, s.Create(*m, nil))
	}
	s.mounted = func() error { return disk.ErrNotMounted }
	_, listed := s.List()
	_, opened := s.Open("a")
	for _, err := range []error{listed, opened, s.Remove("a"), s.Sweep(), create(t, s, "a", Options{})} {
		require.ErrorIs(t, err, disk.ErrNotMounted)
	}
	require.NoDirExists(t, s.Folder())
}

func TestFullFileSystem(t *testing.T) {
	folder := tools.XFS(t, 300<<20)
	s := newStore(t, folder, nil)
	require.NoError(t, errors.Join(create(t, s, "a", Options{}), create(t, s, "b", Options{})))
	filler, err := os.Create(filepath.Join(folder, "filler"))
	require.NoError(t, err)
	defer filler.Close()
	var end int64
	fill := func(uint32) {
		for step := int64(64 << 20); step >= 4096; step /= 2 {
			for unix.Fallocate(int(filler.Fd()), 0, end, step) == nil {
				end += step
			}
		}
	}
	require.ErrorIs(t, create(t, s, "c", Options{Progress: fill}), unix.ENOSPC)
	fill(0)
	require.NoError(t, s.Remove("b"))
	require.Equal(t, []string{"a"}, intact(t, s))
	left, err := os.ReadDir(s.Folder())
	require.NoError(t, err)
	require.Len(t, left, 1)
}

func TestUnreadableManifestHidesOnlyItsSnapshot(t *testing.T) {
	s := newStore(t, t.TempDir(), nil)
	require.NoError(t, errors.Join(create(t, s, "a", Options{}), create(t, s, "b", Options{})))
	path := filepath.Join(s.Path(manifest("a")), manifestFile)
	require.NoError(t, errors.Join(os.Remove(path), os.Mkdir(path, 0o700)))
	require.Equal(t, []string{"b"}, intact(t, s))
	require.NoError(t, create(t, s, "a", Options{}))
	require.Equal(t, []string{"a", "b"}, intact(t, s))
}
