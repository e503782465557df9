package device

import (
	"errors"
	"runtime"

	"golang.org/x/sys/unix"
)

// modest is the largest read that is announced. A larger one keeps a disk busy by itself.
const modest = 128 << 10

// ReadAt reads. A goroutine that waits for a disk keeps its processor until Go's runtime notices, so a disk would get few of many reads at a time.
// Therefore a read among others first asks for its place, and lets those others do so too.
func (f *file) ReadAt(b []byte, at int64) (int, error) {
	others := f.pacer.BeginRead() // one by itself is left to the kernel, which may read ahead
	defer f.pacer.EndRead()
	if others && len(b) <= modest {
		if f.readOrAnnounce(b, at) {
			return len(b), nil
		}
		runtime.Gosched()
	}
	return f.File.ReadAt(b, at)
}

// readOrAnnounce reports whether it has read all of it from the kernel's memory. If that lacks some, the kernel begins to fetch it.
func (f *file) readOrAnnounce(b []byte, at int64) (all bool) {
	raw, err := f.SyscallConn()
	if err != nil {
		return false
	}
	_ = raw.Control(func(fd uintptr) { // the read that follows meets each error as well
		n, err := unix.Preadv2(int(fd), [][]byte{b}, at, unix.RWF_NOWAIT)
		if all = n == len(b); !all && (err == nil || errors.Is(err, unix.EAGAIN)) {
			_ = unix.Fadvise(int(fd), at, int64(len(b)), unix.FADV_WILLNEED)
		}
	})
	return all
}
