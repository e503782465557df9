// Package aio flushes files without blocking a thread, through Linux's asynchronous I/O (io_submit(2), since 4.18).
//
// While a thread waits in fdatasync, Go's monitor thread polls, and then hands the processor to another thread. In dom0 each of those
// wake-ups goes through the hypervisor. Here a kernel worker does the same flush, and the goroutine waits in Go's poller.
//
// Only flushes are submitted. A read or a write can block inside io_submit, and would stop the garbage collector, and so the daemon.
package aio

import (
	"os"
	"sync"
	"syscall"
	"unsafe"

	"golang.org/x/sys/unix"
)

// Fdatasync is like fdatasync(2), which it calls if the kernel refuses the asynchronous form. The kernel may keep the file open for a
// moment after the return.
func Fdatasync(fd uintptr) error {
	if s := takeSlot(); s != nil {
		defer returnSlot(s)
		if s.submit(fd) {
			return s.await()
		}
	}
	return unix.Fdatasync(int(fd))
}

// request is struct iocb of uapi/linux/aio_abi.h.
type request struct {
	_         [2]uint64
	operation uint16
	_         int16
	fd        uint32
	_         [4]uint64
	flags     uint32
	eventFD   uint32
}

// completion is struct io_event.
type completion struct {
	_      [2]uint64
	result int64
	_      int64
}

const (
	operationFdatasync = 3 // IOCB_CMD_FDSYNC
	flagEventFD        = 1 // IOCB_FLAG_RESFD
)

// slot carries one flush at a time. It has an eventfd of its own, so that a completion wakes the caller and nobody else.
type slot struct {
	context uintptr
	eventFD int
	event   syscall.RawConn
	request request
}

// maxSlots bounds the descriptors, and the kernel's shared workers that a hanging disk can occupy.
const maxSlots = 32

// slots last as long as the process, because destroying a context takes tens of milliseconds.
var slots struct {
	sync.Mutex
	free     []*slot
	attempts int // to create one
}

// takeSlot returns nil if there is none.
func takeSlot() *slot {
	slots.Lock()
	defer slots.Unlock()
	if last := len(slots.free) - 1; last >= 0 {
		s := slots.free[last]
		slots.free = slots.free[:last]
		return s
	}
	if slots.attempts == maxSlots {
		return nil
	}
	slots.attempts++
	return newSlot()
}

func returnSlot(s *slot) {
	slots.Lock()
	defer slots.Unlock()
	slots.free = append(slots.free, s)
}

func newSlot() *slot {
	fd, err := unix.Eventfd(0, unix.EFD_NONBLOCK|unix.EFD_CLOEXEC)
	if err != nil {
		return nil
	}
	s, file := &slot{eventFD: fd}, os.NewFile(uintptr(fd), "aio")
	if s.event, err = file.SyscallConn(); err == nil {
		if _, _, errno := unix.Syscall(unix.SYS_IO_SETUP, 1, uintptr(unsafe.Pointer(&s.context)), 0); errno == 0 {
			return s
		}
	}
	_ = file.Close()
	return nil
}

// submit reports whether the kernel has queued the flush.
func (s *slot) submit(fd uintptr) bool {
	s.request = request{operation: operationFdatasync, fd: uint32(fd), flags: flagEventFD, eventFD: uint32(s.eventFD)}
	requests := [1]*request{&s.request}
	queued, _, errno := unix.RawSyscall(unix.SYS_IO_SUBMIT, s.context, 1, uintptr(unsafe.Pointer(&requests)))
	return errno == 0 && queued == 1
}

// await returns the result of the flush. It never returns without one: the slot's next user would take it for its own.
func (s *slot) await() error {
	var done completion
	var noWait unix.Timespec
	// The poller is edge-triggered, so the eventfd's counter need not be read.
	err := s.event.Read(func(uintptr) bool {
		n, _, errno := unix.RawSyscall6(unix.SYS_IO_GETEVENTS, s.context, 0, 1, uintptr(unsafe.Pointer(&done)), uintptr(unsafe.Pointer(&noWait)), 0)
		return errno == 0 && n == 1
	})
	for err != nil { // the poller has refused the descriptor
		if n, _, errno := unix.Syscall6(unix.SYS_IO_GETEVENTS, s.context, 1, 1, uintptr(unsafe.Pointer(&done)), 0, 0); errno == 0 && n == 1 {
			break
		}
	}
	if done.result < 0 {
		return syscall.Errno(-done.result)
	}
	return nil
}
