package costbench

import (
	"encoding/binary"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"holdfast/xen/testbed/daemontest"
)

// The counters of a server.
const (
	wakeUps = iota
	systemCalls
	cpuMicroseconds
	syncs
	logSyncs
	requests
	numCounters
)

var counterNames = [numCounters]string{"wake-ups", "system calls", "CPU µs", "syncs", "of the log", "requests"}

// counters has NaN for what cannot be counted.
type counters [numCounters]float64

// server is a process that is measured.
type server struct {
	pid    int
	member *daemontest.Member // nil: it is qemu-nbd
	events []int              // count the system calls of each thread, and of those that it starts
}

// watch begins to count. System calls need root, and tracefs in its usual place.
func watch(b *testing.B, pid int, member *daemontest.Member) *server {
	s := &server{pid: pid, member: member}
	text, err := os.ReadFile("/sys/kernel/tracing/events/raw_syscalls/sys_enter/id")
	if err != nil {
		return s
	}
	event := unix.PerfEventAttr{Type: unix.PERF_TYPE_TRACEPOINT, Config: uint64(firstNumber(string(text))), Bits: unix.PerfBitInherit}
	for _, thread := range s.threads() {
		id, _ := strconv.Atoi(filepath.Base(thread))
		if fd, err := unix.PerfEventOpen(&event, id, -1, -1, unix.PERF_FLAG_FD_CLOEXEC); err == nil {
			s.events = append(s.events, fd)
			b.Cleanup(func() { _ = unix.Close(fd) })
		}
	}
	return s
}

func (s *server) threads() []string {
	threads, _ := filepath.Glob(fmt.Sprintf("/proc/%d/task/*", s.pid)) // the pattern is valid
	return threads
}

func firstNumber(text string) (n float64) {
	_, _ = fmt.Sscan(text, &n) // a thread that has just ended counts as 0
	return n
}

func (s *server) read(b *testing.B) (c counters) {
	c[syncs], c[logSyncs], c[requests] = math.NaN(), math.NaN(), math.NaN()
	if s.member != nil {
		own := s.member.Counts()
		c[syncs], c[logSyncs], c[requests] = float64(own.Syncs), float64(own.LogSyncs), float64(own.Requests)
	}
	for _, thread := range s.threads() {
		times, _ := os.ReadFile(thread + "/schedstat")
		status, _ := os.ReadFile(thread + "/status")
		_, sleeps, _ := strings.Cut(string(status), "\nvoluntary_ctxt_switches:")
		c[cpuMicroseconds] += firstNumber(string(times)) / 1000
		c[wakeUps] += firstNumber(sleeps)
	}
	if len(s.events) == 0 {
		c[systemCalls] = math.NaN()
	}
	for _, fd := range s.events {
		var count [8]byte
		_, err := unix.Read(fd, count[:])
		require.NoError(b, err)
		c[systemCalls] += float64(binary.NativeEndian.Uint64(count[:]))
	}
	return c
}
