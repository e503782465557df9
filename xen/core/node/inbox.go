package node

import (
	"context"
	"errors"
	"sync"

	"holdfast/engine/model"
)

// inboxLimit is how many calls may wait before Post does.
const inboxLimit = 4096

// ErrStopping is returned when the daemon ends before it has done what was asked.
var ErrStopping = errors.New("the daemon is shutting down; try again when it is back")

// inbox holds the calls that wait for the loop, in the order of their arrival.
type inbox struct {
	mu      sync.Mutex
	arrived *sync.Cond // the loop waits here
	room    *sync.Cond // and Post here
	calls   []func()
	closed  bool
	parked  bool // the goroutine of Run waits for calls
	inline  bool // another goroutine is the loop meanwhile

	stopped chan struct{} // closed when no call is running, and none will
	stop    func()
}

func newInbox() *inbox {
	b := &inbox{stopped: make(chan struct{})}
	b.arrived, b.room = sync.NewCond(&b.mu), sync.NewCond(&b.mu)
	b.stop = sync.OnceFunc(func() { close(b.stopped) })
	return b
}

func (b *inbox) put(f func(), wait bool) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	for wait && len(b.calls) >= inboxLimit && !b.closed {
		b.room.Wait()
	}
	if b.closed {
		return false
	}
	b.calls = append(b.calls, f)
	if !b.inline {
		b.arrived.Signal()
	}
	return true
}

// beginInline makes the caller the loop if that has nothing to do, and reports whether it did.
func (b *inbox) beginInline() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	if !b.parked || b.inline || b.closed || len(b.calls) > 0 {
		return false
	}
	b.inline = true
	return true
}

func (b *inbox) endInline() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.inline = false
	if len(b.calls) > 0 || b.closed {
		b.arrived.Signal()
	}
}

func (b *inbox) close() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.closed = true
	b.arrived.Signal()
	b.room.Broadcast()
}

// run makes the calls, in batches, until ctx ends.
func (b *inbox) run(ctx context.Context) {
	defer b.stop()
	var batch []func()
	for ctx.Err() == nil {
		b.mu.Lock()
		b.parked = true
		for b.inline || len(b.calls) == 0 && !b.closed {
			b.arrived.Wait()
		}
		b.parked = false
		batch, b.calls = b.calls, batch[:0]
		b.room.Broadcast()
		b.mu.Unlock()
		for i := 0; i < len(batch) && ctx.Err() == nil; i++ {
			batch[i]()
			batch[i] = nil
		}
	}
}

// Post has the loop call f. It waits while the inbox is full, so it is not for the loop. It returns false if the node has ended.
func (n *Node) Post(f func()) bool {
	n.owner.assertNotInLoop()
	return n.ctx.Err() == nil && n.inbox.put(f, true)
}

// TryInline calls f as the loop, in the caller's goroutine, if the loop is idle. That saves waking a thread. Otherwise it returns false,
// and the caller posts f. It is for a goroutine that has nothing else to do, holds no lock, and recovers from no panic.
func (n *Node) TryInline(f func()) bool {
	if !n.inbox.beginInline() {
		return false
	}
	loop := n.owner.goroutine.Load()
	n.owner.acquire()
	running := n.ctx.Err() == nil
	if running {
		f()
	}
	n.owner.goroutine.Store(loop)
	n.inbox.endInline()
	return running
}

// Inline reports whether the present call came through TryInline. No other call waited then, so its messages have no batch to join.
func (n *Node) Inline() bool {
	n.owner.assertInLoop()
	return n.inbox.inline
}

// Do is Post, and waits until f has returned. Its error is ErrStopping.
func (n *Node) Do(f func()) error {
	done := make(chan struct{})
	if !n.Post(func() { f(); close(done) }) {
		return ErrStopping
	}
	select {
	case <-done:
		return nil
	case <-n.inbox.stopped:
		return ErrStopping
	}
}

// Soon is Post without the wait, and may be called from any goroutine. It is for follow-ups of work that was already admitted, of
// which there is a bounded amount. What comes from outside the daemon uses Post.
func (n *Node) Soon(f func()) { n.inbox.put(f, false) }

// Later gives the engine an event after the present step. It may be called from any goroutine, like Soon.
func (n *Node) Later(ev model.Event) { n.Soon(func() { n.Step(&ev) }) }
