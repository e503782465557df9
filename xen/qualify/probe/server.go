package probe

import (
	"bufio"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"

	"holdfast/xen/qualify/service"
)

// Config says what a probe checks besides its CPUs.
type Config struct {
	// Disk is a block device or file, of which it overwrites the first 2 MiB.
	Disk string
	// Folder is one on a file system in which it keeps replacing files; empty: none.
	Folder string
	// Memory is how many bytes it fills with patterns.
	Memory int
	// Busy starts the load and the holders without a command.
	Busy bool
}

// Probe is one that runs. Its methods may be called from any goroutine.
type Probe struct {
	watchers        []*watcher
	files           []*verifiedFile
	memory          *verifiedMemory
	registers       []string
	loaded, holding *toggle

	reads, writes, registerChecks atomic.Int64

	mu        sync.Mutex
	kmsg      int // the descriptor of /dev/kmsg
	log       []string
	failures  []string
	transfers []*Transfer
	tokens    []uint64
}

// Start runs the probe until the process ends.
func Start(c Config) (_ *Probe, err error) {
	s := &Probe{loaded: newToggle(), holding: newToggle()}
	if s.kmsg, err = unix.Open("/dev/kmsg", unix.O_RDONLY|unix.O_NONBLOCK, 0); err != nil {
		return nil, fmt.Errorf("opening /dev/kmsg: %w", err)
	}
	if err := errors.Join(s.startLoad(c), preferSuspends(), s.startHolders()); err != nil {
		return nil, err
	}
	s.startClocks()
	s.loaded.set(c.Busy)
	s.holding.set(c.Busy)
	for port, serve := range map[int]func(io.ReadWriter){
		EchoPort: echo, DownloadPort: s.serveDownload, UploadPort: s.serveUpload, service.TokenPort: s.serveTokens,
	} {
		if err := s.listen(port, serve); err != nil {
			return nil, err
		}
	}
	return s, s.listen(Port, s.answer)
}

// Fail adds an error, unless it is nil, to the failures of all later reports.
func (s *Probe) Fail(err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if err != nil && !slices.Contains(s.failures, err.Error()) {
		fmt.Println("holdfast: probe:", err)
		s.failures = append(s.failures, err.Error())
	}
}

func (s *Probe) failed() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.failures) > 0
}

func (s *Probe) listen(port int, serve func(io.ReadWriter)) error {
	listener, err := net.Listen("tcp", fmt.Sprintf(":%d", port))
	if err != nil {
		return err
	}
	go func() {
		for {
			conn, err := listener.Accept()
			if err != nil {
				s.Fail(err)
				return
			}
			go func() {
				defer conn.Close()
				serve(conn)
			}()
		}
	}()
	return nil
}

func echo(conn io.ReadWriter) { _, _ = io.Copy(conn, conn) } // the client notices what fails

func (s *Probe) answer(conn io.ReadWriter) {
	for lines := bufio.NewScanner(conn); lines.Scan(); {
		command, argument, _ := strings.Cut(lines.Text(), " ")
		var hardware map[string]time.Duration
		var work int64
		var err error
		switch command {
		case "report":
		case "load", "rest":
			s.loaded.set(command == "load")
		case "hold", "release":
			s.holding.set(command == "hold")
		case "rewrite":
			err = s.memory.rewriteAll()
		case "check":
			err = s.checkAll()
		case "watchdog":
			err = s.startWatchdog()
		case "compress":
			work, err = compress()
		case "flush":
			work, err = s.files[0].writePages()
		default:
			read, known := hardwareCommands[command]
			if !known {
				fmt.Fprintf(conn, "unknown command %q\n", command)
				return
			}
			hardware, err = read()
		}
		s.Fail(err)
		r := s.report()
		r.Hardware, r.Work = hardware, work
		if from, err := strconv.Atoi(argument); err == nil {
			r.Log = r.Log[max(0, min(from, len(r.Log))):]
		} else {
			r.Log = nil
		}
		if json.NewEncoder(conn).Encode(r) != nil {
			return
		}
	}
}

func (s *Probe) report() Report {
	r := Report{
		Health: service.Health{
			Boot: readText("/proc/sys/kernel/random/boot_id"), Release: readText("/proc/sys/kernel/osrelease"),
			Monotonic: clock(unix.CLOCK_MONOTONIC), Realtime: clock(unix.CLOCK_REALTIME), Registers: s.registers,
		},
		Raw:         clock(unix.CLOCK_MONOTONIC_RAW),
		ClockSource: readText("/sys/devices/system/clocksource/clocksource0/current_clocksource"),
		NICQueues:   count("/sys/class/net/eth0/queues/tx-*"), DiskQueues: count("/sys/block/xvda/mq/*"),
		DiskReads: s.reads.Load(), DiskWrites: s.writes.Load(),
		RegisterChecks: s.registerChecks.Load(),
	}
	var err error
	if r.Steal, err = stealTime(readText("/proc/stat")); err != nil {
		s.Fail(err)
	}
	for _, w := range s.watchers {
		r.CPUs = append(r.CPUs, w.result())
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	r.Transfers = map[uint64]int64{}
	for _, t := range s.transfers {
		r.Transfers[t.Seed] = t.Bytes()
	}
	r.Tokens = slices.Clone(s.tokens)
	s.readLog()
	r.LogLines, r.Log, r.Failures = len(s.log), slices.Clip(s.log), slices.Clip(s.failures)
	return r
}

// readLog appends the new records of /dev/kmsg, each of which is "priority,number,microseconds,flags;text".
func (s *Probe) readLog() {
	record := make([]byte, 8192)
	for {
		switch n, err := unix.Read(s.kmsg, record); err {
		case nil:
			_, text, _ := strings.Cut(string(record[:n]), ";")
			text, _, _ = strings.Cut(text, "\n")
			s.log = append(s.log, text)
		case unix.EPIPE:
			s.log = append(s.log, "(lines were overwritten before they were read)")
		case unix.EINTR:
		case unix.EAGAIN:
			return
		default:
			s.failures = append(s.failures, "reading /dev/kmsg: "+err.Error())
			return
		}
	}
}

// stealTime reads the eighth number of /proc/stat, which counts hundredths of a second.
func stealTime(stat string) (time.Duration, error) {
	var other, steal uint64
	if _, err := fmt.Sscan(strings.TrimPrefix(stat, "cpu"), &other, &other, &other, &other, &other, &other, &other, &steal); err != nil {
		return 0, fmt.Errorf("reading /proc/stat: %w", err)
	}
	return time.Duration(steal) * 10 * time.Millisecond, nil
}

func clock(id int32) time.Duration {
	var t unix.Timespec
	_ = unix.ClockGettime(id, &t) // fails only for an unknown clock
	return time.Duration(t.Nano())
}

// readText returns nothing for a file that cannot be read.
func readText(name string) string {
	text, _ := os.ReadFile(name)
	return strings.TrimSpace(string(text))
}

func count(pattern string) int {
	names, _ := filepath.Glob(pattern) // the patterns are well-formed
	return len(names)
}
