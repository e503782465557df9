package snapshots

import (
	"bytes"
	"context"
	"errors"
	"net"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"holdfast/engine/model"
	"holdfast/faults"
	"holdfast/xen/disk"
	"holdfast/xen/disk/archive"
	"holdfast/xen/disk/claim"
	"holdfast/xen/disk/device"
	"holdfast/xen/disk/snapstore"
	"holdfast/xen/disk/sums"
	"holdfast/xen/pool/cluster"
	"holdfast/xen/testbed/storage"
	"holdfast/xen/testbed/tools"
)

func serviceIn(t *testing.T, folder string, opener device.Opener) *transferService {
	claims, err := claim.Load(t.TempDir(), "member", opener)
	require.NoError(t, err)
	return &transferService{store: snapstore.New(folder, claims, func() error { return nil }), inWindow: new(cluster.Cluster).InWindow}
}

func dialerOf(holder *transferService, answer answerer) dialer {
	return func(_ context.Context, _ model.NodeID, id string) (net.Conn, error) {
		near, far := net.Pipe()
		go func() {
			defer far.Close()
			holder.serve(id, far, answer)
		}()
		return near, nil
	}
}

// put stores a snapshot without checksums.
func put(t *testing.T, s *transferService, id string, data []byte) {
	m := snapstore.Manifest{ID: id, Manifest: archive.Manifest{VM: "db", Disks: []archive.Disk{{Name: "xvda", Size: int64(len(data))}}}}
	require.NoError(t, s.store.Create(m, func(to []snapstore.Target) error {
		_, err := to[0].Data.WriteAt(data, 0)
		return errors.Join(err, to[0].Data.Sync())
	}))
}

func TestFetchRenewsItsConnection(t *testing.T) {
	holder, s := newService(t), newService(t)
	data := bytes.Repeat([]byte("x"), 2*snapstore.PieceBytes+chunk)
	put(t, holder, "a", data)
	connections := 0
	s.renewAfter = snapstore.PieceBytes
	s.dial = func(ctx context.Context, to model.NodeID, id string) (net.Conn, error) {
		connections++
		return dialerOf(holder, answer)(ctx, to, id)
	}
	require.NoError(t, s.Fetch(t.Context(), nil, "a", 1, snapstore.Options{}))
	require.True(t, bytes.Equal(data, imageOf(t, s)))
	require.Equal(t, 4, connections, "one for the manifest, and one for each piece")
}

func TestEarlierReleaseIsRefusedASnapshotWithLostSectors(t *testing.T) {
	holder, s := newService(t), newService(t)
	m := snapstore.Manifest{ID: "a", Manifest: archive.Manifest{VM: "db", Disks: []archive.Disk{{Name: "xvda", Size: chunk}}}}
	m.Lost = []archive.Lost{{Disk: "xvda", Sectors: 1}}
	require.NoError(t, holder.store.Create(m, func([]snapstore.Target) error { return nil }))
	s.dial = dialerOf(holder, answer)
	conn, h, err := connect(t.Context(), s.dial, 1, "a")
	require.NoError(t, err)
	require.NoError(t, conn.Close())
	require.NotEmpty(t, h.Error, "efa71654 stops at any error")
	require.NoError(t, s.Fetch(t.Context(), nil, "a", 1, snapstore.Options{}))
}

// checker returns one for the snapshot "a". nil stands for a holder that is unreachable.
func checker(t *testing.T, s *transferService, others ...*transferService) *snapstore.Checker {
	stored, err := s.store.Open("a")
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, stored.Close()) })
	c := &snapstore.Checker{Snapshot: stored}
	for _, other := range others {
		client := &transferService{dial: dialerOf(other, answer), dialSurvey: dialerOf(other, answerSurvey)}
		c.Others = append(c.Others, client.Holder(t.Context(), 1, "a", other != nil))
	}
	return c
}

func summedHolder(t *testing.T) *transferService {
	s := newHolder(t)
	require.NoError(t, checker(t, s).CompleteSums(t.Context()))
	return s
}

func fileOf(s *transferService, name string) string {
	return filepath.Join(s.store.Folder(), "db-a", name)
}

func imageOf(t *testing.T, s *transferService) []byte {
	data, err := os.ReadFile(fileOf(s, "xvda.raw"))
	require.NoError(t, err)
	return data
}

func rot(t *testing.T, s *transferService, name string, at int) {
	path := fileOf(s, name)
	data, err := os.ReadFile(path)
	require.NoError(t, err)
	data[at]++
	require.NoError(t, errors.Join(os.Chmod(path, 0o600), os.WriteFile(path, data, 0), os.Chmod(path, 0o400)))
}

func requireIntact(t *testing.T, s *transferService) {
	t.Helper()
	require.True(t, s.store.Health("a").Intact())
	require.NoError(t, checker(t, s).Verify(t.Context()))
	require.True(t, bytes.Equal(content, imageOf(t, s)))
}

func TestDamagedHoldersRepairEachOther(t *testing.T) {
	a, b := summedHolder(t), summedHolder(t)
	rot(t, a, "xvda.raw", chunk)
	rot(t, a, "xvda.raw", len(content)-1)
	rot(t, a, "xvda.sums", 0)
	rot(t, b, "xvda.raw", chunk+sums.Block)
	require.ErrorIs(t, checker(t, a, nil).Verify(t.Context()), snapstore.ErrDamaged)

	a = serviceIn(t, filepath.Dir(a.store.Folder()), nil)
	require.False(t, a.store.Health("a").Intact(), "a restart has forgotten the damage")
	c := checker(t, a, nil, b)
	require.NoError(t, c.Repair(t.Context()))
	require.Equal(t, 3, c.Repaired)
	requireIntact(t, a)

	require.ErrorIs(t, checker(t, b).ReadAt(0, make([]byte, chunk), chunk), disk.ErrWrong)
	require.NoError(t, checker(t, b, a).Repair(t.Context()))
	requireIntact(t, b)
}

func TestRepairTakesNoWrongData(t *testing.T) {
	a, unsummed := summedHolder(t), newHolder(t)
	rot(t, a, "xvda.raw", chunk)
	rot(t, unsummed, "xvda.raw", chunk+1)
	require.ErrorIs(t, checker(t, a, unsummed).Verify(t.Context()), snapstore.ErrDamaged)
	require.ErrorIs(t, checker(t, unsummed, a).Verify(t.Context()), snapstore.ErrDamaged)
	require.NoError(t, checker(t, a, unsummed, summedHolder(t)).Verify(t.Context()))
	requireIntact(t, a)
}

func TestUnreadableSectorsAreRepairedDurably(t *testing.T) {
	for _, name := range []string{"xvda.raw", "xvda.sums"} {
		disks, err := storage.New(t.TempDir(), 1)
		require.NoError(t, err)
		a := serviceIn(t, disks.Copies(), disks.Mount())
		put(t, a, "a", bytes.Repeat([]byte("x"), 1<<20))
		b := newService(t)
		put(t, b, "a", imageOf(t, a))
		require.NoError(t, checker(t, a).CompleteSums(t.Context()))
		rot(t, a, "xvda.raw", 0)
		require.NoError(t, disks.MakeUnreadable(fileOf(a, name), 0))
		require.ErrorIs(t, checker(t, a).Verify(t.Context()), snapstore.ErrDamaged, name)
		require.NoError(t, checker(t, a, b).Verify(t.Context()), name)
		require.NoError(t, disks.PowerOff(faults.UnsyncedLost))
		require.True(t, bytes.Equal(imageOf(t, b), imageOf(t, a)), name)
	}
}

func TestOldDamageGetsNoChecksum(t *testing.T) {
	a := newHolder(t)
	rot(t, a, "xvda.raw", chunk)
	require.NoError(t, checker(t, a, nil).CompleteSums(t.Context()))
	require.False(t, a.store.Health("a").Summed)
	require.NoError(t, checker(t, a, summedHolder(t)).CompleteSums(t.Context()))
	require.True(t, a.store.Health("a").Summed)
	requireIntact(t, a)
}

func TestSnapshotOfAnEarlierReleaseGetsDigests(t *testing.T) {
	for _, interrupted := range []bool{false, true} {
		s := summedHolder(t)
		require.NoError(t, errors.Join(os.Remove(fileOf(s, "xvda.digests")), os.Remove(fileOf(s, "health.json"))))
		if interrupted {
			require.NoError(t, os.WriteFile(fileOf(s, "xvda.digests"), nil, 0o600))
		}
		s = serviceIn(t, filepath.Dir(s.store.Folder()), nil)
		c := checker(t, s)
		require.NoError(t, c.CompleteSums(t.Context()))
		rot(t, s, "xvda.raw", chunk)
		c.Find = func(_ string, offset int64, sum, digest sums.Sum) []byte {
			block := content[offset:][:sums.Block]
			require.Equal(t, disk.Digest(sum, block), digest)
			return block
		}
		require.NoError(t, c.Verify(t.Context()))
		requireIntact(t, s)
	}
}

func TestChecksumAloneRepairsNoSnapshot(t *testing.T) {
	s := summedHolder(t)
	rot(t, s, "xvda.raw", chunk)
	require.NoError(t, os.Remove(fileOf(s, "xvda.digests")))
	c := checker(t, s)
	c.Gen = 1 // as in a snapshot of this release
	c.Find = func(_ string, offset int64, _, _ sums.Sum) []byte { return content[offset:][:sums.Block] }
	for range 2 { // the first pass gives the other blocks their digests
		require.ErrorIs(t, c.Verify(t.Context()), snapstore.ErrDamaged)
	}
}

func TestVersionsWithoutChecksumsAreBothKept(t *testing.T) {
	a, b := newHolder(t), newHolder(t)
	rot(t, a, "xvda.raw", chunk)
	other := imageOf(t, a)
	for _, pair := range [][2]*transferService{{a, b}, {b, a}, {a, nil}, {a, b}} {
		require.NoError(t, checker(t, pair[0], pair[1]).Verify(t.Context()))
		require.Equal(t, []int{0}, pair[0].store.Health("a").Differing)
	}
	require.True(t, bytes.Equal(other, imageOf(t, a)))

	require.NoError(t, checker(t, b).Repair(t.Context()), "an operator has taken the other version away")
	requireIntact(t, b)
}

func TestScrubIsPacedAndOutlastsARestart(t *testing.T) {
	folder, began := t.TempDir(), time.Now()
	s := serviceIn(t, folder, nil)
	put(t, s, "a", bytes.Repeat([]byte("x"), snapstore.PieceBytes+chunk))
	require.NoError(t, checker(t, s).CompleteSums(t.Context()))
	rot(t, s, "xvda.raw", 0)
	rot(t, s, "xvda.raw", snapstore.PieceBytes)
	for hours, want := range [][]int{nil, {0}, {0, 1}} {
		s = serviceIn(t, folder, nil)
		require.NoError(t, checker(t, s).Scrub(t.Context(), began.Add(time.Duration(hours)*time.Hour), 2*time.Hour))
		require.Equal(t, want, s.store.Health("a").Damaged)
	}
}

func TestFetchedSnapshotsShareAllEqualBlocks(t *testing.T) {
	holder, s := newService(t), serviceIn(t, tools.XFS(t, 300<<20), nil)
	s.dial = dialerOf(holder, answer)
	data := bytes.Repeat([]byte("x"), 4*chunk)
	put(t, holder, "a", data)
	data[chunk+sums.Block]++
	put(t, holder, "b", data)
	require.NoError(t, s.Fetch(t.Context(), nil, "a", 1, snapstore.Options{}))
	rot(t, s, "xvda.raw", 0)
	require.NoError(t, s.Fetch(t.Context(), nil, "b", 1, snapstore.Options{}))

	path := filepath.Join(s.store.Folder(), "db-b", "xvda.raw")
	got, err := os.ReadFile(path)
	require.NoError(t, err)
	require.True(t, bytes.Equal(data, got))
	var own int64
	require.NoError(t, device.Extents(path, func(e device.Extent) {
		if !e.Shared {
			own += e.Length
		}
	}))
	require.EqualValues(t, 2*sums.Block, own, "the block that has changed, and the one that is bad in the other snapshot")
}

// Whatever a health file has, it hides no damage from the scrub.
func FuzzHealthFile(f *testing.F) {
	for _, text := range []string{"", `{"damaged":[1]}`, `{"differing":[-1]}`, `{"scrubbed":1}`, `{"scrubBegan":"9000-01-01T00:00:00Z"}`} {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		s := summedHolder(t)
		rot(t, s, "xvda.raw", chunk)
		require.NoError(t, os.WriteFile(fileOf(s, "health.json"), []byte(text), 0o600))
		s = serviceIn(t, filepath.Dir(s.store.Folder()), nil)
		c, ctx, now := checker(t, s), t.Context(), time.Now()
		require.NoError(t, errors.Join(c.Repair(ctx), c.Scrub(ctx, now, time.Hour), c.Scrub(ctx, now.Add(time.Hour), time.Hour)))
		require.NotEmpty(t, s.store.Health("a").Damaged)
	})
}
