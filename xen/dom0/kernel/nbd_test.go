package kernel

import (
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"
)

// TestGuestsBeginTogether: each of them gets a device of its own at once.
func TestGuestsBeginTogether(t *testing.T) {
	const guests = 8
	all := t.TempDir()
	for index := range guests {
		require.NoError(t, os.Mkdir(filepath.Join(all, fmt.Sprintf("nbd%d", index)), 0o700))
	}
	connect := func(index int) error { // as the kernel does
		time.Sleep(time.Millisecond)
		f, err := os.OpenFile(filepath.Join(all, fmt.Sprintf("nbd%d", index), "pid"), os.O_CREATE|os.O_EXCL, 0o600)
		if err != nil {
			return unix.EBUSY
		}
		return f.Close()
	}
	var group sync.WaitGroup
	for range guests {
		group.Go(func() {
			_, err := take(all, connect)
			assert.NoError(t, err)
		})
	}
	group.Wait()
	index, err := take(all, func(int) error { return nil })
	require.NoError(t, err)
	require.Equal(t, guests, index, "the kernel creates a device that the module has not made")
}

// A device that udev has open looks free, but the kernel refuses to connect it.
func TestTakeSkipsOpenDevices(t *testing.T) {
	all := t.TempDir()
	for index := range devices {
		require.NoError(t, os.Mkdir(fmt.Sprintf("%s/nbd%d", all, index), 0o755))
	}
	refuse := func(first int, why error) func(int) error {
		return func(index int) error {
			if index < first {
				return fmt.Errorf("nbd%d: %w", index, why)
			}
			return nil
		}
	}
	index, err := take(all, refuse(2, unix.EBUSY))
	require.NoError(t, err)
	require.Equal(t, 2, index)
	index, err = take(all, refuse(devices, unix.EBUSY))
	require.NoError(t, err, "a failover must not depend on how many disks the host has already")
	require.Equal(t, devices, index)
	_, err = take(all, refuse(maxDevices, unix.EBUSY))
	require.ErrorContains(t, err, "are in use")
	_, err = take(all, refuse(2, unix.EINVAL))
	require.ErrorIs(t, err, unix.EINVAL, "another device would fail alike")
}
