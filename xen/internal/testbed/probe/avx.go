package probe

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"runtime/debug"
	"strconv"
	"sync"
	"sync/atomic"

	"golang.org/x/sys/cpu"
	"golang.org/x/sys/unix"
)

// Linux reloads a task's vector registers only if another task has used them, which would hide damage. So the holder must be the last
// task before a suspend and the first after it: it has real-time priority, below the kernel threads that suspend the guest.
const (
	holderPriority  = 10
	suspendPriority = 50
	// realTimeShare leaves the rest of each second to the probe's other threads. It is in microseconds.
	realTimeShare = "800000"
)

var avxPattern = [4]uint64{0x1111111111111111, 0x2222222222222222, 0x3333333333333333, 0x4444444444444444}

// avxHolder keeps avxPattern in an AVX register, without a break from start to stop.
type avxHolder struct {
	checks, changes atomic.Int64
	holding         atomic.Int32

	mu    sync.Mutex // for start and stop
	ended chan struct{}
}

func (h *avxHolder) start() error {
	h.mu.Lock()
	defer h.mu.Unlock()
	if !cpu.X86.HasAVX {
		return errors.New("the guest has no AVX: start the lab with --avx")
	}
	if h.holding.Load() != 0 {
		return nil
	}
	if err := preferSuspends(); err != nil {
		return err
	}
	// Go cannot preempt assembly code. Other goroutines need another thread meanwhile, and a garbage collection would never end.
	runtime.GOMAXPROCS(runtime.NumCPU() + 1)
	gcPercent := debug.SetGCPercent(-1)
	h.holding.Store(1)
	h.ended = make(chan struct{})
	started := make(chan error, 1)
	go func() {
		defer close(h.ended)
		defer debug.SetGCPercent(gcPercent)
		runtime.LockOSThread() // the thread and its priority end with this goroutine
		err := setRealTime(0, holderPriority)
		if started <- err; err == nil {
			holdAVX(&avxPattern, &h.holding, &h.checks, &h.changes)
		}
	}()
	return <-started
}

func (h *avxHolder) stop() {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.holding.Swap(0) != 0 {
		<-h.ended
	}
}

// preferSuspends lets the kernel threads that receive a request to suspend preempt the holder.
func preferSuspends() error {
	processes, _ := filepath.Glob("/proc/[0-9]*") // the pattern is well-formed
	for _, process := range processes {
		if name := readText(process + "/comm"); name == "xenwatch" || name == "xenbus" {
			pid, _ := strconv.Atoi(filepath.Base(process))
			if err := setRealTime(pid, suspendPriority); err != nil {
				return err
			}
		}
	}
	return os.WriteFile("/proc/sys/kernel/sched_rt_runtime_us", []byte(realTimeShare), 0)
}

// setRealTime sets the priority of a thread; 0 is the calling one.
func setRealTime(thread int, priority uint32) error {
	if err := unix.SchedSetAttr(thread, &unix.SchedAttr{Policy: unix.SCHED_FIFO, Priority: priority}, 0); err != nil {
		return fmt.Errorf("giving thread %d real-time priority: %w", thread, err)
	}
	return nil
}
