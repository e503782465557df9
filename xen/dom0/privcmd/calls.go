package privcmd

import (
	"encoding/binary"
	"fmt"
	"os"
	"runtime"
	"strconv"
	"strings"
	"unsafe"

	"golang.org/x/sys/unix"
)

// Counter counts the ioctls that one thread makes on the device, which include all its hypercalls. A call counts before it takes effect.
type Counter interface {
	// Count returns their number so far.
	Count() (uint64, error)
	// Close ends the counting, and does not wait for the kernel to clean up.
	Close()
}

// CountCalls starts a Counter for a thread of any process. It needs a kernel with CONFIG_KPROBE_EVENTS that is not locked down for
// confidentiality. Tests replace it.
var CountCalls = countCalls

const (
	// kprobeSource has the type of the perf events that count how often a function of the kernel is entered: see perf_event_open(2).
	kprobeSource = "/sys/bus/event_source/devices/kprobe/type"
	// ioctlHandler is the function in drivers/xen/privcmd.c through which every ioctl goes.
	ioctlHandler = "privcmd_ioctl"
)

type perfCounter int

func countCalls(thread int) (Counter, error) {
	text, err := os.ReadFile(kprobeSource)
	if err != nil {
		return nil, fmt.Errorf("this kernel has no kprobe events: %w", err)
	}
	source, err := strconv.ParseUint(strings.TrimSpace(string(text)), 10, 32)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", kprobeSource, err)
	}

	// The kernel gets the name's address as a number, so the name must stay where it is.
	name := []byte(ioctlHandler + "\x00")
	var pinner runtime.Pinner
	pinner.Pin(&name[0])
	defer pinner.Unpin()

	const anyCPU, noGroup = -1, -1
	event := unix.PerfEventAttr{Type: uint32(source), Size: uint32(unsafe.Sizeof(unix.PerfEventAttr{})), Ext1: Address(name)}
	fd, err := unix.PerfEventOpen(&event, thread, anyCPU, noGroup, unix.PERF_FLAG_FD_CLOEXEC)
	if err != nil {
		return nil, fmt.Errorf("count the calls of %s with a perf event: %w", ioctlHandler, err)
	}
	return perfCounter(fd), nil
}

func (c perfCounter) Count() (uint64, error) {
	var count [8]byte
	_, err := unix.Read(int(c), count[:])
	return binary.NativeEndian.Uint64(count[:]), err
}

// Close works in the background, because removing a kprobe takes several RCU grace periods.
func (c perfCounter) Close() { go unix.Close(int(c)) }
