package storage

import (
	"bytes"
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"holdfast/engine/model"
	"holdfast/faults"
	"holdfast/sim/disk"
	"holdfast/xen/disk/device"
	"holdfast/xen/member/journal"
)

const size = 64 * sectorSize

// bubble runs a test in virtual time, with new disks.
func bubble(t *testing.T, test func(*testing.T, *Storage)) {
	synctest.Test(t, func(t *testing.T) {
		s, err := New(t.TempDir(), 1)
		require.NoError(t, err)
		require.NoError(t, os.Mkdir(filepath.Join(s.Copies(), "db"), 0o700))
		test(t, s)
		require.NoError(t, s.PowerOff(faults.UnsyncedKept))
	})
}

func open(t *testing.T, m *Mount, name string) device.Device {
	d, err := m.Create(filepath.Join(m.s.Copies(), "db", name), size)
	require.NoError(t, err)
	return d
}

func fill(d device.Device, with byte) error {
	_, err := d.WriteAt(bytes.Repeat([]byte{with}, size), 0)
	return err
}

// sectorsWith returns how many sectors of the copy's data a new process finds filled with a byte.
func sectorsWith(t *testing.T, s *Storage, with byte) int {
	d, b := open(t, s.Mount(), dataFile), make([]byte, size)
	defer d.Close()
	_, err := d.ReadAt(b, 0)
	require.NoError(t, err)
	return bytes.Count(b, bytes.Repeat([]byte{with}, sectorSize))
}

func TestPowerCutTakesOnlyUnflushedWrites(t *testing.T) {
	for loss, kept := range map[faults.Unsynced][2]int{faults.UnsyncedLost: {0, 0}, faults.UnsyncedKept: {64, 64}, faults.UnsyncedTorn: {1, 63}} {
		bubble(t, func(t *testing.T, s *Storage) {
			m := s.Mount()
			d := open(t, m, dataFile)
			require.NoError(t, fill(d, 1))
			require.NoError(t, d.Sync())
			require.NoError(t, fill(d, 2))
			require.NoError(t, fill(d, 3))
			m.Revoke()
			require.Equal(t, 64, sectorsWith(t, s, 3), "the cache outlives the process")
			require.NoError(t, s.PowerOff(loss))
			newest := sectorsWith(t, s, 3)
			require.True(t, kept[0] <= newest && newest <= kept[1], "%v keeps %d sectors", loss, newest)
			require.Equal(t, 64-newest, sectorsWith(t, s, 1))
		})
	}
}

func TestLyingDiskLosesFlushedWrites(t *testing.T) {
	bubble(t, func(t *testing.T, s *Storage) {
		m := s.Mount()
		d := open(t, m, dataFile)
		s.Lie("db", true)
		require.NoError(t, fill(d, 1))
		require.NoError(t, d.Sync())
		m.Revoke()
		require.NoError(t, s.PowerOff(faults.UnsyncedKept))
		require.Equal(t, 64, sectorsWith(t, s, 0))
	})
}

func TestCountedErrorsHitOnlyTheData(t *testing.T) {
	bubble(t, func(t *testing.T, s *Storage) {
		m := s.Mount()
		data, sums := open(t, m, dataFile), open(t, m, "sums")
		s.Change("db", func(h *disk.Health) { h.FailWrites = 1 })
		require.NoError(t, fill(sums, 1))
		require.ErrorIs(t, fill(data, 1), syscall.EIO)
		require.NoError(t, fill(data, 1))
		s.Change("db", func(h *disk.Health) { h.FailWrites = -1 })
		require.ErrorIs(t, sums.Sync(), syscall.EIO)
		s.Change("db", func(h *disk.Health) { *h = disk.Health{Full: true, Slow: time.Second} })
		began := time.Now()
		require.ErrorIs(t, fill(data, 1), syscall.ENOSPC)
		require.Equal(t, time.Second, time.Since(began))
		require.NoError(t, s.Corrupt("db"))
		m.Revoke()
		require.Less(t, sectorsWith(t, s, 1), 64)
	})
}

func TestHungWriteOfKilledProcessHasNoEffect(t *testing.T) {
	bubble(t, func(t *testing.T, s *Storage) {
		m := s.Mount()
		d, done := open(t, m, dataFile), make(chan error, 1)
		_, err := s.Mount().Open(filepath.Join(s.Copies(), "db", dataFile), size)
		require.ErrorIs(t, err, device.ErrInUse)
		s.Change("db", func(h *disk.Health) { h.Hang = true })
		go func() { done <- fill(d, 1) }()
		time.Sleep(time.Hour)
		require.Empty(t, done)
		m.Revoke()
		require.ErrorIs(t, <-done, ErrRevoked)
		s.Heal("db")
		require.Equal(t, 64, sectorsWith(t, s, 0))
	})
}

func TestJournalKeepsWhatWasSynced(t *testing.T) {
	record := func(kind model.RecordKind, text string) model.Record {
		return model.Record{Kind: kind, Data: []byte(text)}
	}
	first, second := record(model.RecordBase, "first"), record(model.RecordBase+1, "second")
	for _, loss := range []faults.Unsynced{faults.UnsyncedLost, faults.UnsyncedTorn, faults.UnsyncedKept} {
		bubble(t, func(t *testing.T, s *Storage) {
			m := s.Mount()
			j, _, err := journal.OpenOn(m.Journal(), "state")
			require.NoError(t, err)
			require.NoError(t, j.Append(first))
			require.NoError(t, j.Sync())
			require.NoError(t, j.Append(second, record(model.RecordBase+1, "third"), record(model.RecordBase+1, "fourth")))
			require.NoError(t, j.Append(record(model.RecordBase, "a base counts only after a sync")))
			m.Revoke()
			require.NoError(t, s.PowerOff(loss))
			_, records, err := journal.OpenOn(s.Mount().Journal(), "state")
			require.NoError(t, err)
			require.Equal(t, first, records[0])
			if want, exact := map[faults.Unsynced]int{faults.UnsyncedLost: 1, faults.UnsyncedKept: 4}[loss]; exact {
				require.Len(t, records, want)
			}
		})
	}
}

func TestRestoreTakesCopiesBackOnlyOnRequest(t *testing.T) {
	bubble(t, func(t *testing.T, s *Storage) {
		require.Error(t, s.Restore(false))
		m := s.Mount()
		d := open(t, m, dataFile)
		require.NoError(t, fill(d, 1))
		require.NoError(t, s.Save())
		require.NoError(t, fill(d, 2))
		require.NoError(t, os.WriteFile(filepath.Join(s.State(), "newer"), nil, 0o600))
		m.Revoke()
		require.NoError(t, s.PowerOff(faults.UnsyncedKept))
		require.NoError(t, s.Restore(false))
		require.NoFileExists(t, filepath.Join(s.State(), "newer"))
		require.Equal(t, 64, sectorsWith(t, s, 2))
		require.NoError(t, s.Restore(true))
		require.Equal(t, 64, sectorsWith(t, s, 1))
	})
}

func TestPowerCutUndoesOnlyUnsyncedRenames(t *testing.T) {
	bubble(t, func(t *testing.T, s *Storage) {
		m, folder := s.Mount(), filepath.Join(s.Copies(), "db")
		require.NoError(t, m.Rename(folder, folder+".1"))
		require.NoError(t, m.SyncFolder(s.Copies()))
		require.NoError(t, m.Rename(folder+".1", folder+".2"))
		require.NoError(t, m.SyncFolder(s.State()))

		crashed := false
		s.CrashAfterRename(func() { crashed = true })
		require.NoError(t, m.Rename(folder+".2", folder+".3"))
		require.ErrorIs(t, m.SyncFolder(s.Copies()), ErrRevoked)
		require.True(t, crashed)
		require.NoError(t, s.PowerOff(faults.UnsyncedLost))
		require.DirExists(t, folder+".1")
	})
}

func TestBadSectorIsReadableOnceItIsWritten(t *testing.T) {
	bubble(t, func(t *testing.T, s *Storage) {
		d, sector := open(t, s.Mount(), dataFile), make([]byte, sectorSize)
		require.NoError(t, s.MakeUnreadable(filepath.Join(s.Copies(), "db", dataFile), sectorSize))
		_, err := d.ReadAt(sector, 0)
		require.NoError(t, err)
		_, err = d.ReadAt(sector, sectorSize)
		require.ErrorIs(t, err, syscall.EIO)
		require.NoError(t, fill(d, 1))
		_, err = d.ReadAt(sector, sectorSize)
		require.NoError(t, err)
	})
}

func TestRotLastsUntilItIsOverwrittenDurably(t *testing.T) {
	bubble(t, func(t *testing.T, s *Storage) {
		const sectors = size / sectorSize
		path := filepath.Join(s.Copies(), "db", dataFile)
		overwrite := func(loss faults.Unsynced) {
			d := open(t, s.Mount(), dataFile)
			require.NoError(t, fill(d, 2))
			require.NoError(t, d.Close())
			require.Equal(t, sectors, sectorsWith(t, s, 2))
			require.NoError(t, s.PowerOff(loss))
		}
		overwrite(faults.UnsyncedKept)
		require.NoError(t, s.Rot(path, 0, false))
		overwrite(faults.UnsyncedLost)

		d, sector := open(t, s.Mount(), dataFile), make([]byte, sectorSize)
		_, err := d.ReadAt(sector, 0)
		require.NoError(t, err)
		require.EqualValues(t, 3, sector[sectorSize-1])
		require.NoError(t, s.Rot(path, 0, true))
		require.False(t, s.UndoSilentRot(path, 0))
		_, err = d.ReadAt(sector, 0)
		require.ErrorIs(t, err, syscall.EIO)
		require.NoError(t, d.Close())

		overwrite(faults.UnsyncedKept)
		require.False(t, s.IsRotten(path, 0))
	})
}

func TestOnlyNewBlocksNeedSpace(t *testing.T) {
	bubble(t, func(t *testing.T, s *Storage) {
		first, second := open(t, s.Mount(), dataFile), open(t, s.Mount(), "other")
		s.LimitSpace(size + size/2)
		require.NoError(t, fill(first, 1))
		require.ErrorIs(t, fill(second, 1), syscall.ENOSPC)
		require.NoError(t, fill(first, 2))
		require.NoError(t, os.Remove(filepath.Join(s.Copies(), "db", dataFile)))
		require.NoError(t, fill(second, 1))
	})
}
