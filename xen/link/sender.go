package link

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"holdfast/engine/model"
	"holdfast/xen/buffer"
)

const (
	// queued is how many messages may wait for one way. What comes then is dropped: the engine says it again.
	queued = 1024
	// largest is the largest message that is taken. Who was away for long, or is new, gets the pool's whole state in one: documents alone may have 4 MiB.
	largest = 16 << 20
	// largestData is the same for those with data: an extent of a disk, and a head.
	largestData = 65 << 20
	// queuedData is how many bytes of them may wait for one way, and queuedParts how many there may be.
	queuedData  = 128 << 20
	queuedParts = 8192
)

// sender sends messages one way. Whoever has one for it sends it himself, if that takes no time: to wake another thread takes a busy host longer than all
// else. Otherwise a goroutine of its own does.
type sender struct {
	n       *Net
	route   route
	address string
	queue   chan packet
	waiting atomic.Int64 // bytes in the queue
	ctx     context.Context
	stop    context.CancelFunc

	mu  sync.Mutex // held while something is written
	out *outlet    // nil: there is no connection

	// back is the connection that the other member has made, if that has the lower number. Messages take it, and so carry TCP's acknowledgements of those
	// which they answer. With a connection for each direction, the barrier behind each answer of a guest costs four packets in place of two.
	back atomic.Pointer[outlet]
	// owed is the connection over which the other member's data have come last, until a write is acknowledged. That takes it, for the same reason.
	owed atomic.Pointer[outlet]
}

// way returns where to write, or nil. Its caller holds mu.
func (s *sender) way() *outlet {
	if back := s.back.Load(); back != nil && s.out != nil { // a member that cannot be reached at its address is to be noticed
		return back
	}
	return s.out
}

// outlet is a connection to write to.
type outlet struct {
	coding
	wire    *wire
	socket  syscall.RawConn // nil: it is not the kernel's
	answers *answers        // to data that leave here; nil: they take another way

	unconfirmed int64     // bytes that the other end may not have yet
	renewed     time.Time // the deadline
}

func newOutlet(out coding, conn *tls.Conn) *outlet {
	below(conn).gather(whole)
	return &outlet{coding: out, wire: below(conn), socket: below(conn).socket()}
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

// Send tells a member something. It never waits: a message that finds no way is lost. quickly says that its caller has time to send it.
func (n *Net) Send(link model.Link, m *model.Message, quickly bool) {
	n.mu.Lock()
	s := n.senders[route{to: m.To, link: link}]
	n.mu.Unlock()
	if s == nil {
		return
	}
	s.add(m, nil, quickly)
}

// SendData tells a member something that comes with a guest's data, over a connection of its own. It never waits either: what finds no room is lost.
// It holds the lease of the data for as long as it needs them.
func (n *Net) SendData(link model.Link, m *model.Message, lease *buffer.Lease, quickly bool) {
	r := route{m.To, link, true}
	n.mu.Lock()
	s := n.senders[r]
	if messages := n.senders[route{m.To, link, false}]; s == nil && messages != nil && n.ctx.Err() == nil {
		s = n.newSender(r, messages.address)
		n.senders[r] = s
	}
	n.mu.Unlock()
	if s != nil && s.waiting.Load() < queuedData {
		s.add(m, lease, quickly)
	}
}

func (s *sender) add(m *model.Message, lease *buffer.Lease, quickly bool) {
	p := packet{fields: make([]byte, 0, 128+len(m.Sums)), lease: lease, progress: m.Progress(), alone: m.Alone}
	if s.route.data {
		p.fields, p.data = encodeFields(p.fields, m), m.Data
	} else {
		p.fields = Encode(p.fields, m)
	}
	if quickly && s.atOnce(p) {
		return
	}
	lease.Hold()
	select {
	case s.queue <- p:
		s.waiting.Add(p.size())
	default:
	}
}

// run keeps the way connected.
func (s *sender) run() {
	protocols := []string{protocolBothWays, protocolMessages}
	if s.route.data {
		protocols = []string{protocolAnswered, protocolSealed, protocolData}
	}
	for s.ctx.Err() == nil {
		conn, err := s.n.dial(s.ctx, s.route, s.address, protocols...)
		if err != nil {
			if errors.Is(err, ErrStranger) { // that a member is silent the engine says
				s.n.cfg.Stranger(s.route.link, s.route.to, s.address, err)
			}
			s.drop()
			s.n.pause(s.n.cfg.Silence / 8)
			continue
		}
		hangUp := func() { _ = below(conn).Close() } // without a farewell, which would have to wait for what is being written
		end := context.AfterFunc(s.ctx, hangUp)
		if !s.route.data && s.back.Load() == nil { // one for data is made when there is something to send, and an unused one may end unnoticed
			s.drop() // what waited for the connection is old
		}
		began := time.Now()
		s.write(conn)
		end()
		hangUp()
		s.n.pause(s.n.cfg.Silence/8 - time.Since(began)) // who refuses this member hangs up at once, each time
	}
}

// drop empties the queue.
func (s *sender) drop() {
	for {
		select {
		case p := <-s.queue:
			s.waiting.Add(-p.size())
		default:
			return
		}
	}
}

const (
	// small is how much is written at once, and underway how much the other end may not have confirmed then. The kernel has room for both, so nobody waits.
	small    = 8 << 10
	underway = 32 << 10
	// wrapping is what a coding adds to a small message, at most.
	wrapping = 64
)

// atOnce sends a message if nothing is before it, and nobody has to wait for that.
func (s *sender) atOnce(p packet) bool {
	if p.size() > small || len(s.queue) > 0 || !s.mu.TryLock() {
		return false
	}
	defer s.mu.Unlock()
	o := s.way()
	if o == nil {
		return false
	}
	if p.progress != (model.Progress{}) {
		o = cmp.Or(s.owed.Swap(nil), o)
	}
	if p.alone {
		s.n.awaited.Store(o.answers)
	}
	return o.roomy() && o.end(s.put(o, p))
}

// end sends what was put, and reports whether all went well. If not it hangs up, and whoever made the connection makes it anew.
func (o *outlet) end(err error) bool {
	if err == nil {
		err = o.flush()
	}
	if err != nil {
		_ = o.wire.Close()
	}
	return err == nil
}

// roomy reports whether the kernel takes a small message at once. It asks only when what was sent since the last time may have filled the room.
func (o *outlet) roomy() bool {
	if o.socket == nil {
		return false
	}
	if o.unconfirmed >= underway {
		_ = o.socket.Control(func(fd uintptr) {
			if n, err := unix.IoctlGetInt(int(fd), unix.SIOCOUTQ); err == nil {
				o.unconfirmed = int64(n)
			}
		})
	}
	return o.unconfirmed < underway
}

// put writes a message to the buffer, which sends when it is full.
func (s *sender) put(o *outlet, p packet) error {
	if lasts := s.n.cfg.Silence / 8; time.Since(o.renewed) >= lasts { // to move a timer takes as long as to seal a small message
		o.renewed = time.Now()
		if err := o.wire.SetWriteDeadline(o.renewed.Add(lasts + s.n.cfg.Silence)); err != nil {
			return err
		}
	}
	o.unconfirmed += p.size() + wrapping
	return o.put(p)
}

// write sends until the connection fails or ends.
func (s *sender) write(conn *tls.Conn) {
	out, err := s.n.coding(conn, false)
	if err != nil {
		s.drop() // as without a connection
		return
	}
	o, protocol := newOutlet(out, conn), conn.ConnectionState().NegotiatedProtocol
	if protocol == protocolAnswered {
		o.answers = s.n.newAnswers(s.route, out.(sealedWays))
	}
	s.use(o)
	defer s.use(nil)
	ended := make(chan struct{})
	go func() { // else a message would find that out, and be lost
		defer close(ended)
		switch protocol {
		case protocolBothWays:
			s.n.take(s.route.link, s.route.to, out, nil)
		case protocolAnswered:
			o.answers.read()
		default:
			_, _ = below(conn).Conn.Read(make([]byte, 1)) // the other end says nothing but its farewell
		}
	}()
	for {
		select {
		case p := <-s.queue:
			if !s.some(p) {
				return
			}
		case <-ended:
			return
		case <-s.ctx.Done():
			return
		}
	}
}

func (s *sender) use(o *outlet) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.out = o
}

// some sends a message, and what waits behind it until there is enough for the kernel. It leaves out what the next one says as well.
// It reports whether all went well.
func (s *sender) some(p packet) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	o := s.way()
	for bytes, more := int64(0), true; more; {
		var next packet
		s.waiting.Add(-p.size())
		if bytes, more = bytes+p.size(), false; bytes < together {
			select {
			case next, more = <-s.queue:
			default:
			}
		}
		if !next.progress.Outdates(p.progress) {
			if err := s.put(o, p); err != nil {
				s.waiting.Add(-next.size())
				return o.end(err)
			}
		}
		p.lease.Release()
		p = next
	}
	return o.end(nil)
}
