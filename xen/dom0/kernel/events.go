package kernel

import (
	"os"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"unsafe"

	"golang.org/x/sys/unix"
)

var ueventCounter = sync.OnceValues(func() (syscall.RawConn, error) {
	file, err := os.Open("/sys/kernel/uevent_seqnum")
	if err != nil {
		return nil, err
	}
	return file.SyscallConn()
})

// DeviceEvents returns a number that rises whenever a device comes, goes, is renamed or gets another table, or 0 if that is not known.
// It never waits.
func (Attacher) DeviceEvents() (events uint64) {
	counter, err := ueventCounter()
	if err != nil {
		return 0
	}
	_ = counter.Control(func(fd uintptr) { // it is never closed
		var text [24]byte
		// An ordinary call would wake Go's monitor thread.
		n, _, errno := unix.RawSyscall6(unix.SYS_PREAD64, fd, uintptr(unsafe.Pointer(&text)), uintptr(len(text)), 0, 0, 0)
		if errno == 0 {
			events, _ = strconv.ParseUint(strings.TrimSpace(string(text[:n])), 10, 64) // 0 if it is no number
		}
	})
	return events
}
