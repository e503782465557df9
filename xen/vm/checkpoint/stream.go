package checkpoint

import (
	"context"
	"errors"
	"net"
	"sync"

	"holdfast/engine/runner"
	"holdfast/xen/vm/checkpoint/replica"
)

// Stream is an admitted connection's permission to write to a twin.
type Stream struct {
	standby  *Standby
	receiver *replica.Receiver
	second   bool // the connection is an addition to the one that has passed the gate
}

// Serve receives from conn until it fails or a newer connection replaces it. It is not for the loop.
func (t *Stream) Serve(conn net.Conn) error {
	if t.second {
		return t.receiver.ServeSecond(conn) // it ends before the first one leaves the gate, which also reports its errors
	}
	s := t.standby
	s.connections.Add(1)
	defer s.connections.Add(-1)
	ctx, hangUp := context.WithCancel(s.ctx)
	defer hangUp()
	context.AfterFunc(ctx, func() { _ = conn.Close() })
	select {
	case <-s.image.created:
	case <-ctx.Done():
		return ctx.Err()
	}
	s.cfg.Worker.Wait() // nothing of an earlier session touches the twin any more
	if !s.gate.replace(t.receiver, hangUp) {
		return runner.ErrNotFollowed // another copy has begun, and the twin would get pages of both
	}
	defer s.gate.enter()()
	if err := errors.Join(s.image.failure, ctx.Err()); err != nil {
		return err
	}
	err := t.receiver.ServeContext(ctx, conn)
	if errors.Is(err, replica.ErrTooLarge) {
		s.cfg.Env.Node.Post(func() {
			if s.twin.Current() && s.receiver == t.receiver && !s.refused {
				s.refused = true
				s.twin.TooLarge()
			}
		})
	}
	return err
}

// gate lets one connection at a time write to a twin. Its methods may be called from any goroutine.
type gate struct {
	turn chan struct{} // has an element while somebody writes

	mu       sync.Mutex
	receiver *replica.Receiver  // of the newest copy
	cancel   context.CancelFunc // ends the newest connection
}

func newGate() *gate { return &gate{turn: make(chan struct{}, 1), cancel: func() {}} }

func (g *gate) enter() (leave func()) {
	g.turn <- struct{}{}
	return func() { <-g.turn }
}

// admit has the gate refuse connections of earlier copies from now on.
func (g *gate) admit(r *replica.Receiver) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.receiver = r
}

// replace ends the previous connection, whose other end is gone although nothing may have told so. It returns false instead if r is
// not of the newest copy.
func (g *gate) replace(r *replica.Receiver, cancel context.CancelFunc) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	if r != g.receiver {
		return false
	}
	g.cancel()
	g.cancel = cancel
	return true
}

func (g *gate) hangUp() {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.cancel()
}

func (g *gate) closeReceiver() {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.receiver != nil {
		g.receiver.Close()
	}
}
