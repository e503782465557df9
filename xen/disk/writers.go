package disk

import (
	"encoding/binary"
	"fmt"
	"sync"
	"unsafe"

	"golang.org/x/sys/unix"
)

// WriterWatch notices that another program has had the disks of an open copy open for writing. Stamps cannot tell that while Holdfast
// writes too. The kernel reports it when the program closes a disk, so one that goes on writing is left to the next Baseline.
// It need not have written: "parted -l" opens every device so. Only the checksums can tell.
//
// The zero value watches nothing. Its methods may be called from several goroutines, and Seen does not wait.
type WriterWatch struct {
	mu       sync.Mutex
	inotify  *int // the descriptor; nil: stopped
	ignoring int
	seen     bool
}

// Start watches the disks of a copy that has just been opened. Stop has to come before the copy is closed.
func (w *WriterWatch) Start(p Place) error {
	fd, err := unix.InotifyInit1(unix.IN_CLOEXEC | unix.IN_NONBLOCK)
	if err != nil {
		return fmt.Errorf("inotify: %w", err)
	}
	for i := range p.Disks {
		if d := &p.Disks[i]; !d.removed() {
			if _, err := unix.InotifyAddWatch(fd, p.path(d), unix.IN_CLOSE_WRITE); err != nil {
				_ = unix.Close(fd)
				return fmt.Errorf("inotify on %s: %w", p.path(d), err)
			}
		}
	}
	w.replace(&fd)
	return nil
}

// Stop ends the watch. What it has seen stays until Reset.
func (w *WriterWatch) Stop() { w.replace(nil) }

func (w *WriterWatch) replace(next *int) {
	var old *int
	w.update(func() { old, w.inotify = w.inotify, next })
	if old != nil {
		_ = unix.Close(*old) // that takes milliseconds, so not under the lock
	}
}

// Seen reports whether there was such a program.
func (w *WriterWatch) Seen() (seen bool) {
	w.update(func() { seen = w.seen })
	return seen
}

// Reset forgets what was seen so far.
func (w *WriterWatch) Reset() { w.update(func() { w.seen = false }) }

// Allow runs write, in which Holdfast itself opens the disks a second time.
func (w *WriterWatch) Allow(write func() error) error {
	w.update(func() { w.ignoring++ })
	defer w.update(func() { w.ignoring-- })
	return write()
}

// update takes the kernel's events, and then runs f under the lock.
func (w *WriterWatch) update(f func()) {
	w.mu.Lock()
	defer w.mu.Unlock()
	var event [unix.SizeofInotifyEvent]byte
	for w.inotify != nil {
		if _, err := unix.Read(*w.inotify, event[:]); err != nil {
			break
		}
		mask := binary.NativeEndian.Uint32(event[unsafe.Offsetof(unix.InotifyEvent{}.Mask):])
		w.seen = w.seen || w.ignoring == 0 && mask&unix.IN_CLOSE_WRITE != 0
	}
	f()
}
