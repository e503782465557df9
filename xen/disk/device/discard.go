package device

import (
	"unsafe"

	"golang.org/x/sys/unix"
)

// Discard makes a range read as zeros, and frees its space where the device can. Like a write, it is durable after the next Sync.
//
// A file from Opener.Create keeps its space reserved, so that no later write fails for lack of it. But see Freeing.
func Discard(d Device, at, size int64) error {
	if discarder, can := d.(interface{ Discard(at, size int64) error }); can {
		return discarder.Discard(at, size)
	}
	return zeroData(d, at, size)
}

// Zero is Discard for a range whose space must stay reserved in any case.
func Zero(d Device, at, size int64) error {
	if zeroer, can := d.(interface{ Zero(at, size int64) error }); can {
		return zeroer.Zero(at, size)
	}
	return zeroData(d, at, size)
}

// Discard implements the function of the same name.
func (f *file) Discard(at, size int64) error {
	if f.mayFree != nil && !f.mayFree() {
		return f.Zero(at, size)
	}
	return f.deallocate(unix.FALLOC_FL_PUNCH_HOLE, at, size)
}

// Zero implements the function of the same name.
func (f *file) Zero(at, size int64) error { return f.deallocate(unix.FALLOC_FL_ZERO_RANGE, at, size) }

func (f *file) deallocate(mode uint32, at, size int64) error {
	raw, err := f.SyscallConn()
	if err != nil {
		return err
	}
	if err := f.pacer.BeginWrite(); err != nil {
		return err
	}
	defer f.pacer.EndWrite(f, at, 0) // the kernel does not leave it in the page cache
	zeroed := false
	err = raw.Control(func(fd uintptr) {
		f.writing.RLock()
		defer f.writing.RUnlock()
		if zeroed = unix.Fallocate(int(fd), mode|unix.FALLOC_FL_KEEP_SIZE, at, size) == nil; zeroed || !f.blockDevice {
			return
		}
		// LVM's thin volumes and many SSDs can discard, but do not promise zeros. zeroData makes up for that, and for a failure.
		span := [2]uint64{uint64(at), uint64(size)}
		_, _, _ = unix.Syscall(unix.SYS_IOCTL, fd, unix.BLKDISCARD, uintptr(unsafe.Pointer(&span)))
	})
	if err != nil || zeroed {
		return err
	}
	defer f.Evict(at, size)
	return zeroData(f, at, size)
}

// thinChunk is the smallest unit in which LVM allocates thin volumes.
const thinChunk = 64 << 10

// zeroData overwrites the chunks of a range that are not zeros, or cannot be read. It leaves the others alone, and so allocates nothing.
func zeroData(d Device, at, size int64) error {
	buffer := make([]byte, min(size, thinChunk))
	for end := at + size; at < end; {
		b := buffer[:min(end-at, thinChunk-at%thinChunk)]
		if _, err := d.ReadAt(b, at); err != nil || !IsBlank(b) {
			clear(b)
			if _, err := d.WriteAt(b, at); err != nil {
				return err
			}
		}
		at += int64(len(b))
	}
	return nil
}
