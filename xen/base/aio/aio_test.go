package aio

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"
	"golang.org/x/sys/unix"
)

func TestMoreFlushesThanSlots(t *testing.T) {
	f, err := os.Create(filepath.Join(t.TempDir(), "disk"))
	require.NoError(t, err)
	defer f.Close()
	var writers errgroup.Group
	for i := range int64(4 * maxSlots) {
		writers.Go(func() error {
			_, err := f.WriteAt([]byte{1}, i<<12)
			return errors.Join(err, Fdatasync(f.Fd()))
		})
	}
	require.NoError(t, writers.Wait())
}

func TestErrorsAreThoseOfFdatasync(t *testing.T) {
	r, w, err := os.Pipe()
	require.NoError(t, err)
	defer r.Close()
	defer w.Close()
	require.ErrorIs(t, Fdatasync(w.Fd()), unix.EINVAL)
	require.ErrorIs(t, Fdatasync(1<<30), unix.EBADF)
}

// A loop device fails its writes when the file behind it cannot be written.
func TestFailedWritebackIsReported(t *testing.T) {
	control, err := os.Open("/dev/loop-control")
	if err != nil {
		t.Skip("loop devices need root:", err)
	}
	defer control.Close()
	backing, err := unix.MemfdCreate("disk", unix.MFD_ALLOW_SEALING|unix.MFD_CLOEXEC)
	require.NoError(t, err)
	defer unix.Close(backing)
	require.NoError(t, unix.Ftruncate(backing, 1<<20))
	number, err := unix.IoctlRetInt(int(control.Fd()), unix.LOOP_CTL_GET_FREE)
	require.NoError(t, err)
	loop, err := os.OpenFile(fmt.Sprint("/dev/loop", number), os.O_RDWR, 0)
	if err == nil {
		defer loop.Close()
		err = unix.IoctlLoopConfigure(int(loop.Fd()), &unix.LoopConfig{Fd: uint32(backing), Info: unix.LoopInfo64{Flags: unix.LO_FLAGS_AUTOCLEAR}})
	}
	if err != nil {
		t.Skip("no loop device is free:", err)
	}
	commit := func() error {
		_, err := loop.WriteAt([]byte("data"), 0)
		require.NoError(t, err)
		return Fdatasync(loop.Fd())
	}

	require.NoError(t, commit())
	stored := make([]byte, 4)
	_, err = unix.Pread(backing, stored, 0)
	require.NoError(t, err)
	require.Equal(t, "data", string(stored))

	_, err = unix.FcntlInt(uintptr(backing), unix.F_ADD_SEALS, unix.F_SEAL_WRITE)
	require.NoError(t, err)
	require.ErrorIs(t, commit(), unix.EIO)
}
