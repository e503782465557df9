package ftbench

import (
	"fmt"
	"net"
	"os"
	"strings"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"holdfast/engine/model"
)

// cpuTime returns the user and system time of all threads of a process.
func cpuTime(pid int) (time.Duration, error) {
	var t unix.Timespec
	err := unix.ClockGettime(int32(^pid<<3|2), &t) // the clock that clock_getcpuclockid(3) returns
	return time.Duration(t.Nano()), err
}

// peakResident returns the most bytes that this process has had in memory.
func peakResident() (int64, error) {
	status, err := os.ReadFile("/proc/self/status")
	if err != nil {
		return 0, err
	}
	var kib int64
	_, rest, _ := strings.Cut(string(status), "VmHWM:")
	if _, err := fmt.Sscan(rest, &kib); err != nil {
		return 0, fmt.Errorf("read VmHWM from /proc/self/status: %w", err)
	}
	return kib << 10, nil
}

// wire counts what a member receives on its links. It asks the kernel, so that the daemon's connections need no wrapper.
type wire struct {
	mu    sync.Mutex
	bytes map[syscall.RawConn]uint64 // a closed connection keeps its last count
}

// add is a daemon.Config.Cable.
func (w *wire) add(_ model.Link, conn net.Conn) error {
	socket, ok := conn.(syscall.Conn)
	if !ok {
		return fmt.Errorf("cannot count the bytes of a %T", conn)
	}
	raw, err := socket.SyscallConn()
	if err != nil {
		return err
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.bytes == nil {
		w.bytes = map[syscall.RawConn]uint64{}
	}
	w.bytes[raw] = 0
	return nil
}

// received returns the total of TCP payload.
func (w *wire) received() (total uint64) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for raw := range w.bytes {
		_ = raw.Control(func(fd uintptr) { // it fails if the connection is closed
			if info, err := unix.GetsockoptTCPInfo(int(fd), unix.IPPROTO_TCP, unix.TCP_INFO); err == nil {
				w.bytes[raw] = info.Bytes_received
			}
		})
		total += w.bytes[raw]
	}
	return total
}
