package kernel

import (
	"strconv"
	"strings"
	"sync"
	"unsafe"

	"golang.org/x/sys/unix"
)

var ueventCounter = sync.OnceValues(func() (int, error) {
	return unix.Open("/sys/kernel/uevent_seqnum", unix.O_RDONLY|unix.O_CLOEXEC, 0)
})

// DeviceEvents returns a number that rises whenever a device comes, goes, is renamed or gets another table, or 0 if that is not known.
// It never waits.
func (Way) DeviceEvents() uint64 {
	fd, err := ueventCounter()
	if err != nil {
		return 0
	}
	var text [24]byte
	// An ordinary call would wake Go's monitor thread.
	n, _, errno := unix.RawSyscall6(unix.SYS_PREAD64, uintptr(fd), uintptr(unsafe.Pointer(&text)), uintptr(len(text)), 0, 0, 0)
	if errno != 0 {
		return 0
	}
	events, _ := strconv.ParseUint(strings.TrimSpace(string(text[:n])), 10, 64) // 0 if it is no number
	return events
}
