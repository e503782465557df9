package probe

import (
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"
)

// A watcher reads the clock in bursts, because one that never slept would take half of an emulated host's only CPU.
// A step that happens during a sleep still shows in the next reading.
const (
	burstReadings      = 500
	burstPause         = 100 * time.Millisecond
	standstillReadings = 200
)

// watcher judges the readings of one CPU.
type watcher struct {
	latest *atomic.Int64 // the highest reading of all watchers

	mu    sync.Mutex
	seen  Watch
	last  time.Duration
	equal int
}

// run watches the CPU that it runs on, until its clock or its timer is wrong.
func (w *watcher) run(cpu int, zero time.Time) error {
	// Package time reads through the vDSO, as applications do.
	read := func() time.Duration { return time.Since(zero) }
	for pause := unix.NsecToTimespec(int64(burstPause)); ; {
		w.burst(burstReadings, read)
		if seen := w.result(); seen.StepsBack > 0 {
			return fmt.Errorf("the monotonic clock went back by %v on vCPU %d", seen.LargestBack, cpu)
		}
		began := read()
		if interrupted := unix.Nanosleep(&pause, nil); interrupted == nil && read()-began < burstPause {
			return fmt.Errorf("a timer of %v fired early on vCPU %d", burstPause, cpu)
		}
	}
}

func (w *watcher) burst(readings int, read func() time.Duration) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for range readings {
		latest := w.latest.Load() // before the reading, so that it is the earlier one
		now := read()
		if back := max(time.Duration(latest), w.last) - now; back > 0 {
			w.seen.StepsBack++
			w.seen.LargestBack = max(w.seen.LargestBack, back)
		} else {
			w.latest.CompareAndSwap(latest, int64(now))
		}
		if w.equal++; now != w.last {
			w.equal = 1
		}
		if w.equal == standstillReadings {
			w.seen.Standstills++
		}
		w.seen.LargestForward = max(w.seen.LargestForward, now-w.last)
		w.seen.Readings++
		w.last = now
	}
}

func (w *watcher) result() Watch {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.seen
}
