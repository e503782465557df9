package recovery

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"holdfast/xen/disk"
	"holdfast/xen/disk/sums"
)

// The journal is as an image would restore it: sealed, beside a guest's own device that has gone on.
func TestReplayNoticesALaterWrite(t *testing.T) {
	s, own := newSite(t, 1), filepath.Join(t.TempDir(), "volume")
	require.NoError(t, os.WriteFile(own, make([]byte, testSize), 0o600))
	s.place.Disks[0].Path, s.place.Devices = own, nil
	require.NoError(t, s.open(Options{Blank: true}))
	require.NoError(t, errors.Join(s.extents(noise(1, testSize)), s.seal(s.seq, 1), s.journal.Apply()))
	require.NoError(t, errors.Join(s.write(0, noise(2, sums.Block)), s.seal(s.seq, 2)))
	s.crash()
	later := bytes.Clone(s.source)
	copy(later, noise(3, sums.Block))
	require.NoError(t, os.WriteFile(own, later, 0o600))

	var saved []disk.Version
	replay := func() (err error) {
		s.crash()
		s.copy, err = disk.Open(s.place, testHead)
		require.NoError(t, err)
		s.copy.SetSaver(&disk.Saver{
			MayBeNewer: func(int64) bool { return true },
			Save: func(versions []disk.Version) error {
				saved = append(saved, versions...)
				return nil
			},
		})
		return Replay(s.place, s.copy)
	}
	require.ErrorIs(t, replay(), disk.ErrNewerThanJournal)
	require.NoError(t, replay())
	require.True(t, s.copy.Lost())
	require.Equal(t, []disk.Version{{At: 0, Data: later[:sums.Block]}}, saved)
	require.NoFileExists(t, filepath.Join(s.place.Folder, preimagesFile))
}
