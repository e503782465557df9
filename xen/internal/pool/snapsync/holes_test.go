package snapsync

import (
	"bytes"
	"errors"
	"net"
	"os"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"holdfast/xen/internal/archive"
	"holdfast/xen/internal/vm/snapstore"
)

const (
	thinSize   = 64<<30 + 512
	thinDataAt = 40<<30 + 3*chunk
)

var thinData = bytes.Repeat([]byte("x"), chunk)

// thinHolder has a snapshot "a" of a large disk with one chunk of data, and its checksums.
func thinHolder(t *testing.T) *Service {
	s := newService(t)
	m := snapstore.Manifest{ID: "a", Manifest: archive.Manifest{VM: "db", Disks: []archive.Disk{{Name: "xvda", Size: thinSize}}}}
	require.NoError(t, s.store.Create(m, func(to []snapstore.Target) error {
		_, err := to[0].Data.WriteAt(thinData, thinDataAt)
		return errors.Join(err, to[0].Data.Sync())
	}))
	require.NoError(t, checker(t, s).CompleteSums(t.Context()))
	return s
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
	_, err := fetch(t, s, "a")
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
