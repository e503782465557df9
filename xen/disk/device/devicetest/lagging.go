package devicetest

import (
	"time"

	"golang.org/x/sys/unix"

	"holdfast/xen/disk/device"
)

// Lagging opens this host's devices and files as slower ones: they take so much longer to make something durable.
type Lagging time.Duration

// Open opens one.
func (l Lagging) Open(path string, size int64) (device.Device, error) {
	return l.slow(device.System.Open(path, size))
}

// Create makes one.
func (l Lagging) Create(path string, size int64) (device.Device, error) {
	return l.slow(device.System.Create(path, size))
}

func (l Lagging) slow(d device.Device, err error) (device.Device, error) {
	if err != nil {
		return nil, err
	}
	return lagging{d, time.Duration(l)}, nil
}

type lagging struct {
	device.Device
	lag time.Duration
}

// Sync waits in the kernel, as it would for a disk.
func (d lagging) Sync() error {
	for left := unix.NsecToTimespec(int64(d.lag)); unix.Nanosleep(&left, &left) == unix.EINTR; {
	}
	return d.Device.Sync()
}
