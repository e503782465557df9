// Package breakpoint stops a member when a VM reaches a chosen stage, so that a test can inject a fault exactly there. It is the one
// thing that may block the node's loop, and only an administrator can ask for it.
package breakpoint

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"holdfast/xen/api"
)

// timeout is how long a member stays stopped if nobody resumes it. Its peers have given it up long before.
const timeout = 30 * time.Second

// Set holds a member's breakpoints. Its methods may be called from any goroutine, and the zero value is empty.
type Set struct {
	// Observe, if set, is called at every stage. It is for test harnesses.
	Observe func(vm string, stage api.Stage)

	count atomic.Int32 // so that a stage without a breakpoint costs one load
	mu    sync.Mutex
	list  []*breakpoint
}

type breakpoint struct {
	vm      string
	stage   api.Stage
	left    uint32        // how many more times the VM has to reach the stage
	reached chan struct{} // closed when left is 0
	resume  chan struct{}
}

// Await sets a breakpoint, and returns when the VM has reached the stage for the nth time and the member has stopped there.
func (s *Set) Await(ctx context.Context, vm string, stage api.Stage, nth uint32) error {
	b := &breakpoint{vm: vm, stage: stage, left: max(nth, 1), reached: make(chan struct{}), resume: make(chan struct{})}
	s.mu.Lock()
	s.list = append(s.list, b)
	s.count.Add(1)
	s.mu.Unlock()
	select {
	case <-b.reached:
		return nil
	case <-ctx.Done():
		s.remove(func(other *breakpoint) bool { return other == b })
		return ctx.Err()
	}
}

// ResumeAll resumes the member wherever it has stopped. Breakpoints that were not reached yet stay.
func (s *Set) ResumeAll() { s.remove(func(b *breakpoint) bool { return b.left == 0 }) }

func (s *Set) remove(which func(*breakpoint) bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.list = slices.DeleteFunc(s.list, func(b *breakpoint) bool {
		if !which(b) {
			return false
		}
		close(b.resume)
		s.count.Add(-1)
		return true
	})
}

// Reach blocks its caller if there is a breakpoint for the VM at the stage, and calls stopped before it does.
func (s *Set) Reach(ctx context.Context, vm string, stage api.Stage, stopped func()) {
	if s.Observe != nil {
		s.Observe(vm, stage)
	}
	if s.count.Load() == 0 {
		return
	}
	for _, b := range s.hit(vm, stage) {
		stopped()
		select {
		case <-b.resume:
		case <-time.After(timeout):
		case <-ctx.Done():
		}
		s.remove(func(other *breakpoint) bool { return other == b })
	}
}

// hit counts an arrival at a stage, and returns the breakpoints that it triggers.
func (s *Set) hit(vm string, stage api.Stage) (triggered []*breakpoint) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, b := range s.list {
		if b.vm != vm || b.stage != stage || b.left == 0 {
			continue
		}
		if b.left--; b.left == 0 {
			close(b.reached)
			triggered = append(triggered, b)
		}
	}
	return triggered
}
