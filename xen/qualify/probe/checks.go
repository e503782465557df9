package probe

import (
	"fmt"
	"runtime"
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

// toggle lets goroutines work or wait.
type toggle struct {
	mu      sync.Mutex
	changed sync.Cond
	on      bool
}

func newToggle() *toggle {
	t := &toggle{}
	t.changed.L = &t.mu
	return t
}

func (t *toggle) set(on bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.on = on
	t.changed.Broadcast()
}

// repeat makes a step again and again while the toggle is on, and returns its first error.
func (t *toggle) repeat(pause time.Duration, step func() error) error {
	for ; ; time.Sleep(pause) {
		t.mu.Lock()
		for !t.on {
			t.changed.Wait()
		}
		t.mu.Unlock()
		if err := step(); err != nil {
			return err
		}
	}
}

// onCPU runs a function on a thread of its own, which stays on one CPU.
func (s *Probe) onCPU(cpu int, run func() error) {
	go func() {
		runtime.LockOSThread()
		var only unix.CPUSet
		only.Set(cpu)
		err := unix.SchedSetaffinity(0, &only)
		if err == nil {
			err = run()
		}
		s.Fail(err)
	}()
}

func (s *Probe) startClocks() {
	zero, latest := time.Now(), &atomic.Int64{}
	for cpu := range runtime.NumCPU() {
		w := &watcher{latest: latest}
		s.watchers = append(s.watchers, w)
		s.onCPU(cpu, func() error { return w.run(cpu, zero) })
	}
}

// startHolders gives each CPU a holder.
func (s *Probe) startHolders() error {
	components, mask := vectorState()
	s.registers = registerKinds(components)
	runtime.GOMAXPROCS(2 * runtime.NumCPU()) // Go does not know that a holder sleeps
	for cpu := range runtime.NumCPU() {
		h, err := newHolder(cpu, components, mask)
		if err != nil {
			return err
		}
		s.onCPU(cpu, func() error {
			if err := setRealTime(0, holderPriority); err != nil {
				return err
			}
			return s.holding.repeat(0, func() error { s.registerChecks.Add(1); return h.hold() })
		})
	}
	return nil
}

func (s *Probe) startLoad(c Config) (err error) {
	for id := range diskWorkers {
		f, err := openVerified(c.Disk, id)
		if err != nil {
			return err
		}
		s.files = append(s.files, f)
		s.whileLoaded(requestPause, func() error {
			wrote, err := f.request()
			if wrote {
				s.writes.Add(1)
			} else {
				s.reads.Add(1)
			}
			return err
		})
	}
	if c.Folder != "" {
		s.whileLoaded(replacePause, func() error { return replaceFile(c.Folder) })
	}
	if s.memory, err = newVerifiedMemory(max(c.Memory/pageSize, 1)); err == nil {
		s.whileLoaded(requestPause, s.memory.step)
	}
	return err
}

func (s *Probe) whileLoaded(pause time.Duration, step func() error) {
	go func() { s.Fail(s.loaded.repeat(pause, step)) }()
}

// timerPolls is for how many of its own periods a watcher may sleep through, before its CPU's timer counts as stopped.
const timerPolls = 300

// checkAll verifies all memory and disk pages, and waits until the timer of each CPU has fired.
func (s *Probe) checkAll() error {
	var before []int64
	for _, w := range s.watchers {
		before = append(before, w.result().Readings)
	}
	s.Fail(s.memory.verifyAll())
	for _, f := range s.files {
		s.Fail(f.verifyAll())
	}
	for cpu, w := range s.watchers {
		for polls := 0; w.result().Readings == before[cpu] && !s.failed(); polls++ {
			if polls == timerPolls {
				return fmt.Errorf("the timer of vCPU %d has stopped", cpu)
			}
			time.Sleep(burstPause)
		}
	}
	return nil
}
