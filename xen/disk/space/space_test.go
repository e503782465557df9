package space

import (
	"bytes"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"holdfast/xen/disk/claim"
	"holdfast/xen/testbed/tools"
)

const mib = 1 << 20

// newLedger returns a ledger on XFS, and the disk of its VM db. That has 8 MiB, of which every other block is written.
func newLedger(t testing.TB) (*Ledger, *os.File) {
	folder := tools.XFS(t, 512*mib)
	claims, err := claim.Load(t.TempDir(), "member", nil)
	require.NoError(t, err)
	disk := createFile(t, filepath.Join(folder, "db/data"))
	require.NoError(t, disk.Truncate(8*mib))
	for at := int64(0); at < 8*mib; at += 8192 {
		_, err := disk.WriteAt(bytes.Repeat([]byte{1}, 4096), at)
		require.NoError(t, err)
	}
	require.NoError(t, disk.Sync())
	require.NoError(t, claims.Put(claim.Claim{Key: claim.Key{Owner: claim.Owner{Name: "db"}, Created: true}, State: claim.Held, Path: disk.Name()}))
	cfg := Config{Folder: folder, Snapshots: folder + "/.snapshots", Claims: claims, Percent: func() int { return 100 }}
	cfg.CanClone = claims.AccessBelow(folder).CanClone
	return New(cfg), disk
}

func createFile(t testing.TB, path string) *os.File {
	require.NoError(t, os.MkdirAll(filepath.Dir(path), 0o700))
	f, err := os.Create(path)
	require.NoError(t, err)
	t.Cleanup(func() { _ = f.Close() })
	return f
}

func TestReservationFollowsTheFiles(t *testing.T) {
	l, disk := newLedger(t)
	requireReserved := func(want int64) {
		t.Helper()
		require.NoError(t, l.CheckCovered())
		require.InDelta(t, want, l.Reserved(l.cfg.Folder), mib/4)
	}
	cost, err := l.Check(Request{Image: "db"})
	require.NoError(t, err)
	require.InDelta(t, 4*mib, cost.Shared, mib/4)
	require.Zero(t, cost.Written)
	requireReserved(4 * mib) // the holes of a copy are what its guest has discarded

	grant, err := l.Admit(Request{Image: "db"})
	require.NoError(t, err)
	requireReserved(8 * mib)
	for _, name := range []string{"one", "two"} {
		snapshot := createFile(t, filepath.Join(l.cfg.Snapshots, name, "xvda.raw"))
		require.NoError(t, unix.IoctlFileClone(int(snapshot.Fd()), int(disk.Fd())))
	}
	requireReserved(8 * mib)
	grant.Release()
	requireReserved(8 * mib)
	require.Zero(t, l.Reserved(t.TempDir()))
	require.Zero(t, l.snapshotBytes())

	_, err = disk.WriteAt(make([]byte, 8*mib), 0)
	require.NoError(t, err)
	require.NoError(t, disk.Sync())
	requireReserved(0)
	require.InDelta(t, 4*mib, l.snapshotBytes(), mib, "what two snapshots share counts once")
}

func TestGrantsCountAgainstEachOther(t *testing.T) {
	l, _ := newLedger(t)
	free, err := l.Room(l.cfg.Folder)
	require.NoError(t, err)
	most := (free - margin) * 2 / 3
	for _, first := range []Request{{Write: most}, {Clone: map[string]int64{"new": most}}} {
		grant, err := l.Admit(first)
		require.NoError(t, err)
		_, err = l.Admit(Request{Write: most})
		require.ErrorIs(t, err, ErrNoRoom)
		require.NoError(t, grant.Use(mib))
		require.ErrorIs(t, grant.Use(free), ErrNoRoom)
		grant.Release()
		_, err = l.Check(Request{Write: most})
		require.NoError(t, err)
	}
}

func BenchmarkMeasure1024SharedExtents(b *testing.B) {
	l, disk := newLedger(b)
	snapshot := createFile(b, filepath.Join(l.cfg.Snapshots, "one/xvda.raw"))
	require.NoError(b, unix.IoctlFileClone(int(snapshot.Fd()), int(disk.Fd())))
	for b.Loop() {
		require.NoError(b, l.CheckCovered())
	}
}

func TestDiscardedSpaceStaysReserved(t *testing.T) {
	l, disk := newLedger(t)
	room := func() int64 {
		bytes, err := l.Room(l.cfg.Folder)
		require.NoError(t, err)
		return bytes
	}
	before := room()
	require.NoError(t, unix.Fallocate(int(disk.Fd()), unix.FALLOC_FL_PUNCH_HOLE|unix.FALLOC_FL_KEEP_SIZE, 0, 8*mib))
	require.InDelta(t, before, room(), mib/4, "without a measurement in between")
	u, err := l.Measure()
	require.NoError(t, err)
	require.Equal(t, int64(8*mib), u.Reserved)
	require.False(t, u.Low)

	require.True(t, l.CoversHoles())
	other := createFile(t, filepath.Join(l.cfg.Folder, "other"))
	require.NoError(t, other.Truncate(u.Free))
	require.NoError(t, l.cfg.Claims.Put(claim.Claim{Key: claim.Key{Owner: claim.Owner{Name: "web"}}, State: claim.Held, Path: other.Name()}))
	u, err = l.Measure()
	require.NoError(t, err)
	require.False(t, l.CoversHoles(), "a sparse disk could grow into it")
	require.True(t, u.Low)

	require.NoError(t, unix.Fallocate(int(other.Fd()), 0, 0, u.Free-4*mib))
	u, err = l.Measure()
	require.NoError(t, err)
	require.True(t, u.Low, "another program has taken it")

	l.cfg.Percent = func() int { return 0 }
	require.Zero(t, l.Reserved(l.cfg.Folder))
}

func TestSparseDeviceAloneReservesNothing(t *testing.T) {
	l, disk := newLedger(t)
	l.cfg.Claims, _ = claim.Load(t.TempDir(), "member", nil)
	require.NoError(t, l.cfg.Claims.Put(claim.Claim{Key: claim.Key{Owner: claim.Owner{Name: "db"}}, State: claim.Held, Path: disk.Name()}))
	u, err := l.Measure()
	require.NoError(t, err)
	require.Nil(t, u)
	require.Zero(t, l.Reserved(l.cfg.Folder))
}
