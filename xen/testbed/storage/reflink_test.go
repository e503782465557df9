package storage

import (
	"errors"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"holdfast/faults"
	"holdfast/sim/disk"
	"holdfast/xen/disk/device"
)

func TestReflinkIsDurableOnlyAfterASync(t *testing.T) {
	bubble(t, func(t *testing.T, s *Storage) {
		s.SetReflinks(ReflinksInCopies)
		m := s.Mount()
		from, to := open(t, m, "source"), open(t, m, dataFile)
		require.NoError(t, fill(from, 1))
		require.NoError(t, device.Clone(to, from, 0, 0, size/2))
		require.NoError(t, to.Sync())
		require.NoError(t, device.Clone(to, from, size/2, 0, size/2))
		require.NoError(t, fill(from, 2))
		m.Revoke()
		require.Equal(t, 64, sectorsWith(t, s, 1))
		require.NoError(t, s.PowerOff(faults.UnsyncedLost))
		require.Equal(t, 32, sectorsWith(t, s, 1))
	})
}

func TestReflinksDependOnTheFileSystemAndItsHealth(t *testing.T) {
	bubble(t, func(t *testing.T, s *Storage) {
		m := s.Mount()
		path, err := s.CreateImage("web", size)
		require.NoError(t, err)
		volume, err := m.OpenReadOnly(path, size)
		require.NoError(t, err)
		require.ErrorIs(t, fill(volume, 1), syscall.EBADF)
		to := open(t, m, dataFile)
		for _, r := range []Reflinks{NoReflinks, ReflinksInCopies} {
			s.SetReflinks(r)
			require.ErrorIs(t, device.Clone(to, volume, 0, 0, size), errors.ErrUnsupported)
			require.Equal(t, r != NoReflinks, device.CanClone(m, filepath.Join(s.Copies(), "db", dataFile), s.Copies()))
		}

		s.SetReflinks(ReflinksEverywhere)
		require.NoError(t, s.MakeUnreadable(path, 0))
		require.NoError(t, device.Clone(to, volume, 0, 0, size))
		_, err = to.ReadAt(make([]byte, sectorSize), 0)
		require.ErrorIs(t, err, syscall.EIO, "the bad sector is shared")
		s.ChangeAll(disk.Health{Full: true})
		require.ErrorIs(t, device.Clone(to, volume, 0, 0, size), syscall.ENOSPC)
		s.ChangeAll(disk.Health{FailWrites: -1})
		require.ErrorIs(t, device.Clone(to, volume, 0, 0, size), syscall.EIO)
	})
}
