package link

import (
	"context"
	"crypto/tls"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"holdfast/engine/model"
	"holdfast/xen/base/buffer"
	"holdfast/xen/base/nonblock"
)

const (
	// queued is how many messages may wait on one route. Further ones are dropped, and the engine repeats them.
	queued = 1024
	// queuedData and queuedParts bound a data route's queue, in bytes and in messages.
	queuedData  = 128 << 20
	queuedParts = 8192
	// largestDirect is the most that the caller of Send encrypts itself.
	largestDirect = 32 << 10
)

// sender keeps one route connected and sends its queue in batches.
type sender struct {
	n       *Net
	route   route
	address string
	queue   chan packet
	waiting atomic.Int64 // bytes in the queue
	ctx     context.Context
	stop    context.CancelFunc
	backoff time.Duration // see pause
	writing sync.Mutex    // held by whoever writes to an outlet; only the sender's goroutine waits for it

	// out is the connection that the sender has dialled; nil: there is none.
	out atomic.Pointer[outlet]
	// back is the connection that the peer has dialled, if the peer has the lower number. Messages prefer it, so that replies
	// carry TCP's acknowledgements. With a connection for each direction, each barrier costs four packets instead of two.
	back atomic.Pointer[outlet]
}

// outlet is a connection to write to.
type outlet struct {
	coding
	wire *wire
}

func newOutlet(out coding, conn *tls.Conn) *outlet {
	below(conn).gather(whole)
	return &outlet{coding: out, wire: below(conn)}
}

func (n *Net) newSender(r route, address string) *sender {
	s := &sender{n: n, route: r, address: address, queue: make(chan packet, queued)}
	if r.data {
		s.queue = make(chan packet, queuedParts)
	}
	s.ctx, s.stop = context.WithCancel(n.ctx)
	n.group.Go(s.run)
	return s
}

// Send queues a message for a member. It never waits: without a route, or room in its queue, the message is lost.
// alone says that the caller has no batch to send, so a small message may leave in its own goroutine.
func (n *Net) Send(link model.Link, m *model.Message, alone bool) {
	n.mu.Lock()
	s := n.senders[route{to: m.To, link: link}]
	n.mu.Unlock()
	if s != nil {
		s.add(m, nil, alone)
	}
}

// SendData is like Send for a message with a guest's disk data, which takes a connection of its own. Resyncs have yet
// another. It does not copy the data, and holds their lease until they are sent.
func (n *Net) SendData(link model.Link, m *model.Message, lease *buffer.Lease, alone bool) {
	background := m.Kind == model.MsgCopy || m.Kind == model.MsgReadDone && m.Flags.Has(model.FlagFull)
	n.mu.Lock()
	// A resync dials the guests' connection too. Their first write to the new copy would otherwise wait for the handshake.
	s := n.dataSender(route{to: m.To, link: link, data: true})
	if background {
		s = n.dataSender(route{to: m.To, link: link, data: true, background: true})
	}
	n.mu.Unlock()
	if s != nil && s.waiting.Load() < queuedData {
		s.add(m, lease, alone)
	}
}

// dataSender returns the sender of a data route, which its first use starts, or nil if the member has no address on that link.
// The caller holds the mutex.
func (n *Net) dataSender(r route) *sender {
	if s := n.senders[r]; s != nil {
		return s
	}
	messages := n.senders[route{to: r.to, link: r.link}]
	if messages == nil || n.ctx.Err() != nil {
		return nil
	}
	n.senders[r] = n.newSender(r, messages.address)
	return n.senders[r]
}

func (s *sender) add(m *model.Message, lease *buffer.Lease, alone bool) {
	p := packet{fields: make([]byte, 0, 128+len(m.Sums)), lease: lease, progress: m.Progress()}
	if s.route.data {
		p.fields, p.data = encodeFields(p.fields, m), m.Data
	} else {
		p.fields = Encode(p.fields, m)
	}
	if !p.fits(s.route) { // the peer would hang up, and lose the messages behind this one too
		s.n.cfg.Log.Error("message too large to send", "kind", m.Kind, "to", m.To, "bytes", p.size())
		return
	}
	if alone && s.sendDirect(p) {
		return
	}
	lease.Hold()
	s.waiting.Add(p.size())
	select {
	case s.queue <- p:
	default:
		s.waiting.Add(-p.size())
		lease.Release()
	}
}

// sendDirect sends a packet without the queue, if it would overtake none, and reports whether it did. It never waits.
func (s *sender) sendDirect(p packet) bool {
	if p.size() > largestDirect || !s.writing.TryLock() {
		return false
	}
	o := s.way()
	if s.waiting.Load() > 0 || o == nil || !nonblock.CanTry(o.wire.Conn) {
		s.writing.Unlock()
		return false
	}
	err := errors.Join(o.put(p), o.encrypt())
	if err == nil && o.wire.tryFlush() {
		s.writing.Unlock()
		return true
	}
	go func() { // the socket is full or broken
		defer s.writing.Unlock()
		if errors.Join(err, o.wire.SetWriteDeadline(time.Now().Add(s.n.cfg.Silence)), o.flush()) != nil {
			_ = o.wire.Close() // whoever dialled it dials again
		}
	}()
	return true
}

// run keeps the route connected.
func (s *sender) run() {
	for s.ctx.Err() == nil {
		conn, err := s.n.dial(s.ctx, s.route, s.address, s.route.protocols()...)
		if err != nil {
			if errors.Is(err, ErrStranger) { // the engine reports a member that is merely silent
				s.n.cfg.Stranger(s.route.link, s.route.to, s.address, err)
				s.n.setRefusing(s.route.to, s.route.link)
			}
			s.drop()
			s.pause(0)
			continue
		}
		// What waited for the connection is stale. But a data route is first dialled for the message that waits.
		if !s.route.data && s.back.Load() == nil {
			s.drop()
		}
		began := time.Now()
		s.serve(conn)
		s.pause(time.Since(began)) // a peer that refuses this member hangs up at once, each time
	}
}

// drop empties the queue.
func (s *sender) drop() {
	for {
		select {
		case p := <-s.queue:
			s.waiting.Add(-p.size())
			p.lease.Release()
		default:
			return
		}
	}
}

// connection is one that a sender has dialled.
type connection struct {
	*outlet
	secure *tls.Conn
	worn   chan struct{}   // closed when it is time to replace the connection
	ctx    context.Context // ends with it
	cancel context.CancelFunc
}

// close sends no close_notify of TLS, which would wait behind a blocked write.
func (c *connection) close() {
	c.cancel()
	_ = below(c.secure).Close()
}

// open begins to read a connection, and closes it if that fails or the sender is stopped.
func (s *sender) open(conn *tls.Conn) (*connection, error) {
	c := &connection{secure: conn, worn: make(chan struct{})}
	c.ctx, c.cancel = context.WithCancel(s.ctx)
	context.AfterFunc(c.ctx, c.close)
	out, err := s.n.coding(conn, false)
	if err != nil {
		c.close()
		return nil, err
	}
	c.outlet = newOutlet(out, conn)
	if conn.ConnectionState().NegotiatedProtocol != protocolSealed { // which changes its keys by itself
		c.wire.onWorn(s.n.cfg.RenewAfter, func() { close(c.worn) })
	}
	if !s.route.data {
		c.wire.prioritize()
	}
	// Reading notices at once that the connection has ended. Otherwise the next message would, and be lost.
	s.n.group.Go(func() {
		defer c.cancel()
		if s.route.data {
			_, _ = c.wire.Conn.Read(make([]byte, 1)) // the peer sends nothing but close_notify
		} else {
			s.n.take(s.route.link, s.route.to, out)
		}
	})
	return c, nil
}

// serve sends over a connection and its successors until one fails or the sender is stopped, and closes them.
func (s *sender) serve(conn *tls.Conn) {
	c, err := s.open(conn)
	if err != nil {
		s.drop() // as without a connection
		return
	}
	s.out.Store(c.outlet)
	defer s.out.Store(nil)
	for c != nil {
		c = s.use(c)
	}
}

// use sends until the connection has ended, and returns its successor or nil.
func (s *sender) use(c *connection) *connection {
	defer c.close()
	worn, successor := c.worn, make(chan *connection)
	for {
		select {
		case p := <-s.queue:
			if s.batch(s.way(), p) != nil {
				return nil
			}
		case <-worn:
			worn = nil
			s.n.group.Go(func() { s.dialSuccessor(c, successor) })
		case next := <-successor:
			s.handOver(c, next)
			return next
		case <-c.ctx.Done():
			return nil
		}
	}
}

// way returns where to write, or nil. The peer's connection alone does not count: that a member cannot be reached at its
// address has to be noticed.
func (s *sender) way() *outlet {
	out := s.out.Load()
	if back := s.back.Load(); back != nil && out != nil {
		return back
	}
	return out
}

// batch sends p and what waits behind it, until there is enough for one system call. It skips an acknowledgement that the next
// one supersedes.
func (s *sender) batch(o *outlet, p packet) error {
	s.writing.Lock()
	defer s.writing.Unlock()
	err := o.wire.SetWriteDeadline(time.Now().Add(s.n.cfg.Silence))
	for bytes, more := int64(0), true; more; {
		var next packet
		s.waiting.Add(-p.size())
		if bytes, more = bytes+p.size(), false; bytes < together && err == nil {
			select {
			case next, more = <-s.queue:
			default:
			}
		}
		if err == nil && !next.progress.Outdates(p.progress) {
			err = o.put(p)
		}
		p.lease.Release()
		p = next
	}
	if err == nil {
		err = o.flush()
	}
	if err != nil {
		_ = o.wire.Close() // before anything can follow half a message
	}
	return err
}
