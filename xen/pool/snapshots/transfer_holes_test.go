package snapshots

import (
	"bytes"
	"errors"
	"net"
	"os"
	"path/filepath"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"holdfast/xen/disk/archive"
	"holdfast/xen/disk/device"
	"holdfast/xen/disk/snapstore"
)

const (
	thinSize   = 64<<30 + 512
	thinDataAt = 40<<30 + 3*chunk
)

var thinData = bytes.Repeat([]byte("x"), chunk)

// thinHolder has a snapshot "a" of a large disk with one chunk of data, and its checksums.
func thinHolder(t *testing.T) *transferService { return makeThinHolder(t, newService(t)) }

func makeThinHolder(t *testing.T, s *transferService) *transferService {
	m := snapstore.Manifest{ID: "a", Manifest: archive.Manifest{VM: "db", Disks: []archive.Disk{{Name: "xvda", Size: thinSize}}}}
	require.NoError(t, s.store.Create(m, func(to []snapstore.Target) error {
		_, err := to[0].Data.WriteAt(thinData, thinDataAt)
		return errors.Join(err, to[0].Data.Sync())
	}))
	require.NoError(t, checker(t, s).CompleteSums(t.Context()))
	return s
}

// sumsCounter counts the bytes that are read of snapshots' checksums.
type sumsCounter struct {
	device.Opener
	read atomic.Int64
}

func (o *sumsCounter) OpenReadOnly(path string, size int64) (device.Device, error) {
	d, err := device.ReadOnly.Open(path, size)
	if err != nil || filepath.Ext(path) != ".sums" {
		return d, err
	}
	return countedFile{d, &o.read}, nil
}

type countedFile struct {
	device.Device
	read *atomic.Int64
}

func (c countedFile) ReadAt(b []byte, at int64) (int, error) {
	c.read.Add(int64(len(b)))
	return c.Device.ReadAt(b, at)
}

func (c countedFile) NextData(at int64) int64 { return device.NextData(c.Device, at) }

func TestChecksSkipHoles(t *testing.T) {
	files := &sumsCounter{Opener: device.System}
	s := makeThinHolder(t, serviceIn(t, t.TempDir(), files))
	require.NoError(t, checker(t, s).Verify(t.Context()))
	require.True(t, s.store.Health("a").Summed)
	require.Less(t, files.read.Load(), int64(64<<10), "the checksums have 64 MiB")
}

func TestFetchSkipsHoles(t *testing.T) {
	second, answers := newService(t), 0
	second.dial = dialerOf(thinHolder(t), func(s *snapstore.Snapshot, conn net.Conn, buffer []byte) error {
		return answer(s, answerCounter{conn, &answers}, buffer)
	})
	require.NoError(t, second.Fetch(t.Context(), nil, "a", 1, snapstore.Options{}))
	require.Less(t, answers, 100, "the disk has 16,385 pieces")
	got := make([]byte, chunk)
	require.NoError(t, checker(t, second).ReadAt(0, got, thinDataAt))
	require.Equal(t, thinData, got)
}

// answerCounter counts the answers that a holder sends.
type answerCounter struct {
	net.Conn
	answers *int
}

func (c answerCounter) Write(b []byte) (int, error) {
	*c.answers++
	return c.Conn.Write(b)
}

func TestSnapshotDataThatBecomesAHoleIsDamage(t *testing.T) {
	s := thinHolder(t)
	path := fileOf(s, "xvda.raw")
	require.NoError(t, errors.Join(os.Chmod(path, 0o600), os.Truncate(path, 0), os.Truncate(path, thinSize)))
	_, err := fetchFrom(t, s, "a")
	require.ErrorContains(t, err, "damaged")

	c, began := checker(t, s), time.Now()
	require.ErrorIs(t, c.Verify(t.Context()), snapstore.ErrDamaged)
	require.NoError(t, c.Scrub(t.Context(), began, time.Hour))
	require.NoError(t, c.Scrub(t.Context(), began.Add(time.Hour/2), time.Hour))
	require.Equal(t, thinSize/snapstore.PieceBytes/2, s.store.Health("a").Scrubbed)
	require.NoError(t, c.Scrub(t.Context(), began.Add(time.Hour), time.Hour))
	require.Zero(t, s.store.Health("a").Scrubbed, "the round has ended")
	require.Equal(t, []int{thinDataAt / snapstore.PieceBytes}, s.store.Health("a").Damaged)
}
