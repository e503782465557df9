package probe

import (
	"bufio"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"
)

// The disk load has up to diskWorkers direct requests in flight.
const (
	diskWorkers  = 4
	requestPause = 100 * time.Millisecond
	replacePause = time.Second
)

type server struct {
	watchers      []*watcher
	reads, writes atomic.Int64
	avx           avxHolder

	changed *sync.Cond // its lock guards loaded
	loaded  bool

	mu        sync.Mutex
	kmsg      int // the descriptor of /dev/kmsg
	log       []string
	failures  []string
	transfers []*Transfer
}

// Start runs the probe until the process ends. It keeps its files in a folder on the guest's disk.
func Start(folder string) (err error) {
	// This waits until the kernel's random generator is ready. The kernel logs that once, and must not do so during a test.
	if _, err := unix.Getrandom(make([]byte, 1), 0); err != nil {
		return fmt.Errorf("getrandom: %w", err)
	}
	s := &server{changed: sync.NewCond(&sync.Mutex{})}
	if s.kmsg, err = unix.Open("/dev/kmsg", unix.O_RDONLY|unix.O_NONBLOCK, 0); err != nil {
		return fmt.Errorf("opening /dev/kmsg: %w", err)
	}
	if err := s.startDiskLoad(folder); err != nil {
		return err
	}
	zero, latest := time.Now(), &atomic.Int64{}
	for cpu := range runtime.NumCPU() {
		w := &watcher{latest: latest}
		s.watchers = append(s.watchers, w)
		go func() { s.fail(w.run(cpu, zero)) }()
	}
	for port, serve := range map[int]func(io.ReadWriter){EchoPort: echo, DownloadPort: s.serveDownload, UploadPort: s.serveUpload} {
		if err := s.listen(port, serve); err != nil {
			return err
		}
	}
	return s.listen(Port, s.answer)
}

func (s *server) fail(err error) {
	fmt.Println("holdfast: probe:", err)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.failures = append(s.failures, err.Error())
}

func (s *server) startDiskLoad(folder string) error {
	for id := range diskWorkers {
		f, err := createVerified(folder, id)
		if err != nil {
			return err
		}
		go s.whileLoaded(requestPause, func() error {
			wrote, err := f.request()
			if wrote {
				s.writes.Add(1)
			} else {
				s.reads.Add(1)
			}
			return err
		})
	}
	go s.whileLoaded(replacePause, func() error { return replaceFile(folder) })
	return nil
}

func (s *server) whileLoaded(pause time.Duration, step func() error) {
	for ; ; time.Sleep(pause) {
		s.changed.L.Lock()
		for !s.loaded {
			s.changed.Wait()
		}
		s.changed.L.Unlock()
		if err := step(); err != nil {
			s.fail(err)
			return
		}
	}
}

func (s *server) listen(port int, serve func(io.ReadWriter)) error {
	listener, err := net.Listen("tcp", fmt.Sprintf(":%d", port))
	if err != nil {
		return err
	}
	go func() {
		for {
			conn, err := listener.Accept()
			if err != nil {
				s.fail(err)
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

func (s *server) answer(conn io.ReadWriter) {
	for lines := bufio.NewScanner(conn); lines.Scan(); {
		command, argument, _ := strings.Cut(lines.Text(), " ")
		var hardware map[string]time.Duration
		switch command {
		case "load", "rest":
			s.changed.L.Lock()
			s.loaded = command == "load"
			s.changed.L.Unlock()
			s.changed.Broadcast()
		case "hold":
			if err := s.avx.start(); err != nil {
				s.fail(err)
			}
		case "release":
			s.avx.stop()
		case "report":
		default:
			read, known := hardwareCommands[command]
			if !known {
				fmt.Fprintf(conn, "unknown command %q\n", command)
				return
			}
			var err error
			if hardware, err = read(); err != nil {
				s.fail(err)
			}
		}
		r := s.report()
		r.Hardware = hardware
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

func (s *server) report() Report {
	r := Report{
		Boot: readText("/proc/sys/kernel/random/boot_id"), Release: readText("/proc/sys/kernel/osrelease"),
		Monotonic: clock(unix.CLOCK_MONOTONIC), Raw: clock(unix.CLOCK_MONOTONIC_RAW), Realtime: clock(unix.CLOCK_REALTIME),
		ClockSource: readText("/sys/devices/system/clocksource/clocksource0/current_clocksource"),
		NICQueues:   count("/sys/class/net/eth0/queues/tx-*"), DiskQueues: count("/sys/block/xvda/mq/*"),
		DiskReads: s.reads.Load(), DiskWrites: s.writes.Load(),
		AVXChecks: s.avx.checks.Load(), AVXChanges: s.avx.changes.Load(),
	}
	var err error
	if r.Steal, err = stealTime(readText("/proc/stat")); err != nil {
		s.fail(err)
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
	s.readLog()
	r.LogLines, r.Log, r.Failures = len(s.log), slices.Clip(s.log), slices.Clip(s.failures)
	return r
}

// readLog appends the new records of /dev/kmsg, each of which is "priority,number,microseconds,flags;text".
func (s *server) readLog() {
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
