package replica

import (
	"context"
	"errors"
	"fmt"
	"net"
	"sync"
)

const (
	// skipBytes is the size of a partSkip's body.
	skipBytes = 8
	// mostEarly is how far a part may be ahead of the one that is due. A connection with a later one is not read meanwhile. That
	// cannot block the stream: the numbers on each connection rise, so the part that is due is never behind another.
	mostEarly = 2 * Window
)

var errNoFirst = errors.New("replica: a second connection without a first one")

// serving is a Receiver's first connection, with the second one that lives no longer.
type serving struct {
	ctx     context.Context
	cancel  context.CancelFunc
	first   net.Conn
	seconds sync.WaitGroup

	// Receiver.mu guards these.
	hangUp  context.CancelFunc // ends the newest second connection; nil: there has been none
	failure error              // of a second connection, which has ended the first one too
}

// arrival is a part between its header and its turn.
type arrival struct {
	header
	from     *inbound
	number   uint64
	reserved int64
	body     []byte
	waits    bool // it is complete, and whoever takes the part before it takes it too
}

// ServeSecond takes parts from a connection whose Hello has Second, and replaces an earlier one of that kind. It ends before the
// Serve that is running returns, so whatever keeps Serve from the twin covers it too. It may close both connections.
func (r *Receiver) ServeSecond(conn net.Conn) error {
	r.mu.Lock()
	s := r.serving
	if s == nil || !r.Spread {
		r.mu.Unlock()
		return errNoFirst
	}
	ctx, hangUp := context.WithCancel(s.ctx)
	defer hangUp()
	if s.hangUp != nil {
		s.hangUp()
	}
	s.hangUp = hangUp
	s.seconds.Add(1)
	r.mu.Unlock()
	defer s.seconds.Done()
	defer context.AfterFunc(ctx, func() { _ = conn.Close() })()

	second := r.newInbound(conn)
	err := second.serve(ctx)
	if errors.Is(err, ErrTooLarge) || s.ctx.Err() == nil && (second.inPart || errors.Is(err, ErrPart)) {
		r.mu.Lock()
		s.failure = err
		r.mu.Unlock()
		s.cancel()
		_ = s.first.Close()
	}
	return err
}

// endServing ends the second connection, and drops the parts that were not taken. It returns serving.failure.
func (r *Receiver) endServing(s *serving) error {
	r.mu.Lock()
	r.serving = nil
	r.mu.Unlock()
	s.cancel()
	s.seconds.Wait()
	for _, a := range r.claimed {
		r.drop(a)
	}
	r.claimed = nil
	return s.failure
}

func (r *Receiver) count() uint64 {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.received
}

// skip reads the body of a partSkip.
func (c *inbound) skip() error {
	number, err := readWord(c.in)
	if err != nil {
		return err
	}
	if number < c.next || number >= secondBit {
		return fmt.Errorf("%w: number %d where %d or a later one was expected", ErrPart, number, c.next)
	}
	c.next = number
	return nil
}

// claim returns when a part has its memory, and may be read. endServing drops it if it is never taken.
func (r *Receiver) claim(ctx context.Context, a *arrival) error {
	bytes := receivedBytes(a.size)
	r.mu.Lock()
	if a.number < r.received || r.claimed[a.number] != nil {
		r.mu.Unlock()
		return fmt.Errorf("%w: number %d came twice", ErrPart, a.number)
	}
	r.claimed[a.number] = a
	for a.number > r.received {
		if a.number-r.received <= mostEarly && r.reserveEarly(bytes) {
			a.reserved = bytes
			r.mu.Unlock()
			return nil
		}
		if r.advanced == nil {
			r.advanced = make(chan struct{})
		}
		advanced := r.advanced
		r.mu.Unlock()
		select {
		case <-advanced:
		case <-ctx.Done():
			return ctx.Err()
		}
		r.mu.Lock()
	}
	r.mu.Unlock()
	if err := r.reserve(ctx, bytes); err != nil {
		return err
	}
	a.reserved = bytes
	return nil
}

// needsReceipt reports whether the sender is to hear of a part before it is taken. It compares its links by that, and must not blame one
// for the time that the twin takes. A small checkpoint needs none, and is still answered with one write.
func (r *Receiver) needsReceipt(a *arrival) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	spread := r.serving != nil && r.serving.hangUp != nil
	return spread && (a.number > r.received || a.kind == partCopy || a.size >= spreadBytes)
}

// arrive returns a complete part if it is due. Otherwise it keeps it, and returns nil.
func (r *Receiver) arrive(a *arrival) *arrival {
	r.mu.Lock()
	defer r.mu.Unlock()
	if a.waits = a.number > r.received; a.waits {
		return nil
	}
	return a
}

// advance counts the part that was due as taken, and returns the next one if that waits.
func (r *Receiver) advance() *arrival {
	r.mu.Lock()
	defer r.mu.Unlock()
	delete(r.claimed, r.received)
	r.received++
	if r.advanced != nil {
		close(r.advanced)
		r.advanced = nil
	}
	if a := r.claimed[r.received]; a != nil && a.waits {
		return a
	}
	return nil
}
