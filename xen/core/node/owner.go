package node

import (
	"sync/atomic"

	"github.com/petermattis/goid"

	"holdfast/xen/base/invariants"
)

// owner knows which goroutine is the loop. Unlike the race detector, it finds a misplaced call without a second goroutine having to
// touch the same memory at about the same time.
type owner struct {
	goroutine atomic.Int64
	running   atomic.Bool // it is in Run
}

// acquire makes the caller the loop.
func (o *owner) acquire() {
	if invariants.Enabled() {
		o.goroutine.Store(goid.Get())
	}
}

// assertInLoop guards the loop's state.
func (o *owner) assertInLoop() {
	if invariants.Enabled() && o.goroutine.Load() != goid.Get() {
		panic("node: the loop's state is used outside the loop; use Do or Snapshot")
	}
}

// assertNotInLoop guards calls that wait. In the loop they would stop the heartbeats, or never return.
func (o *owner) assertNotInLoop() {
	if invariants.Enabled() && o.running.Load() && o.goroutine.Load() == goid.Get() {
		panic("node: a call that waits is made in the loop; use Soon or a worker")
	}
}
