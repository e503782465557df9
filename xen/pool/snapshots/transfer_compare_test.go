package snapshots

import (
	"bytes"
	"encoding/binary"
	"errors"
	"hash/crc32"
	"net"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"holdfast/xen/disk/archive"
	"holdfast/xen/disk/claim"
	"holdfast/xen/disk/snapstore"
	"holdfast/xen/disk/sums"
	"holdfast/xen/pool/cluster"
)

var content = append(make([]byte, chunk), bytes.Repeat([]byte("x"), chunk+512)...)

func newService(t testing.TB) *transferService {
	claims, err := claim.Load(t.TempDir(), "member", nil)
	require.NoError(t, err)
	return &transferService{store: snapstore.New(t.TempDir(), claims, func() error { return nil }), inWindow: new(cluster.Cluster).InWindow}
}

// newHolder returns a host that has content as the snapshot "a", without checksums.
func newHolder(t testing.TB) *transferService {
	s := newService(t)
	m := snapstore.Manifest{ID: "a", Manifest: archive.Manifest{VM: "db", Disks: []archive.Disk{{Name: "xvda", Size: int64(len(content))}}}}
	require.NoError(t, s.store.Create(m, func(to []snapstore.Target) error {
		_, err := to[0].Data.WriteAt(content, 0)
		return err
	}))
	return s
}

func fetchFrom(t *testing.T, holder *transferService, id string) (*transferService, error) {
	s := newService(t)
	s.dial = dialerOf(holder, answer)
	return s, s.Fetch(t.Context(), nil, id, 1, snapstore.Options{})
}

func TestFetchWithoutCopy(t *testing.T) {
	second, err := fetchFrom(t, newHolder(t), "a")
	require.NoError(t, err)
	path := filepath.Join(second.store.Folder(), "db-a", "xvda.raw")
	got, err := os.ReadFile(path)
	require.NoError(t, err)
	require.True(t, bytes.Equal(content, got))

	_, err = fetchFrom(t, second, "b")
	require.ErrorContains(t, err, "the other host cannot open the snapshot")

	got[chunk]++
	require.NoError(t, errors.Join(os.Chmod(path, 0o600), os.WriteFile(path, got, 0)))
	third, err := fetchFrom(t, second, "a")
	require.ErrorContains(t, err, "damaged")
	all, err := third.store.List()
	require.NoError(t, err)
	require.Empty(t, all)
}

func TestBlocksWithTheirOwnCRCDiffer(t *testing.T) {
	block := func(fill byte) []byte {
		b := bytes.Repeat([]byte{fill}, sums.Block-4)
		return binary.LittleEndian.AppendUint32(b, crc32.Checksum(b, crc32.MakeTable(crc32.Castagnoli)))
	}
	require.Equal(t, sums.Of(block(1)), sums.Of(block(2)))
	one, err := query{}.digest(block(1))
	require.NoError(t, err)
	other, err := query{}.digest(block(2))
	require.NoError(t, err)
	require.NotEqual(t, one, other)
}

// A query gets a reply only if it is inside the snapshot.
func FuzzAnswer(f *testing.F) {
	s, err := newHolder(f).store.Open("a")
	require.NoError(f, err)
	defer s.Close()
	for _, q := range []query{{Size: chunk}, {Disk: 1}, {Size: 1 << 31}, {Offset: -1}, {Size: 1, Offset: 1<<63 - 1}, {Size: chunk, Offset: 1}} {
		f.Add(q.Disk, q.Size, q.Offset)
	}
	f.Fuzz(func(t *testing.T, disk, size uint32, offset int64) {
		near, far := net.Pipe()
		defer near.Close()
		go func() { _, _ = answer(s, far, make([]byte, snapstore.PieceBytes)), far.Close() }()
		require.NoError(t, send(near, query{Disk: disk, Size: size, Offset: offset}))
		inside := disk == 0 && offset >= 0 && uint64(offset)+uint64(size) <= uint64(len(content))
		require.Equal(t, inside, send(near, digests{}) == nil && binary.Read(near, binary.LittleEndian, &reply{}) == nil)
	})
}
