package recovery

import (
	"cmp"
	"context"
	"log/slog"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"holdfast/engine/model"
	"holdfast/xen/disk/sums"
)

// SenderConfig is what a Sender needs.
type SenderConfig struct {
	VM   model.VMID
	Dial func(ctx context.Context, to model.NodeID, l model.Link) (net.Conn, error)
	// Patience is how long sent bytes may go without any receipt before the connection is made anew.
	Patience time.Duration
	Meter    *Meter
	Log      *slog.Logger
}

// Meter limits and counts the traffic of a VM's Senders.
type Meter struct {
	// Limit is in bytes per second; 0: there is none.
	Limit atomic.Uint64
	// Data counts the bytes of the entries that have arrived, and Wire the bytes that were sent for them.
	Data, Wire atomic.Uint64
}

// Stats are a VM's Meter at one moment, and the bytes that wait in memory.
type Stats struct {
	Data, Wire uint64
	Kept       int64
}

// Sender keeps the data of a stream's entries, and sends them. It reconnects by itself, and continues with the first entry that has
// no receipt.
type Sender struct {
	cfg    SenderConfig
	ctx    context.Context
	cancel context.CancelFunc
	work   chan struct{} // the queue has grown

	mu      sync.Mutex
	entries map[uint64]*entry
	queue   []*entry
	route   route
	hangUp  context.CancelFunc // ends the connection on the present route; nil: nothing was sent yet
}

type route struct {
	to   model.NodeID
	link model.Link
}

// entry is data that the engine has asked to keep. Sender.mu guards it.
type entry struct {
	data    sums.Data
	message model.Message
	pending bool // it is queued, or waits for its receipt
	wanted  bool // the receiver has asked for the data of this extent
	dropped bool
}

// NewSender returns one that works until ctx ends or it is closed.
func NewSender(ctx context.Context, cfg SenderConfig) *Sender {
	s := &Sender{cfg: cfg, work: make(chan struct{}, 1), entries: map[uint64]*entry{}}
	s.ctx, s.cancel = context.WithCancel(ctx)
	go s.run()
	return s
}

// Close ends the connection. The data that is still kept is left to the garbage collector.
func (s *Sender) Close() { s.cancel() }

// Keep takes over data with its lease, until Drop.
func (s *Sender) Keep(id uint64, data sums.Data) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.entries[id] = &entry{data: data}
}

// Drop forgets data, and does not send it if it is still queued.
func (s *Sender) Drop(id uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if e := s.entries[id]; e != nil {
		e.data.Lease.Release()
		e.data, e.dropped = sums.Data{}, true
		delete(s.entries, id)
	}
}

// Send queues a MsgShipWrite or MsgShipExtent with the data that is kept under its ID. The engine repeats entries on a timer. A repetition
// of one that is still on its way is ignored, or a slow link would fill with duplicates.
func (s *Sender) Send(l model.Link, m *model.Message) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if r := (route{m.To, l}); r != s.route {
		if s.route = r; s.hangUp != nil {
			s.hangUp()
		}
	}
	if e := s.entries[m.ID]; e != nil && !e.pending {
		e.message, e.pending = *m, true
		s.queue = append(s.queue, e)
		signal(s.work)
	}
}

func signal(c chan struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

// next takes the first entry from the queue, or returns nil. The caller has to release the lease of the returned copy.
func (s *Sender) next() (e *entry, held entry) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for len(s.queue) > 0 {
		e, s.queue[0], s.queue = s.queue[0], nil, s.queue[1:]
		if !e.dropped {
			e.data.Lease.Hold()
			return e, *e
		}
	}
	return nil, held
}

// arrived takes the receipt for an entry.
func (s *Sender) arrived(e *entry) {
	s.mu.Lock()
	defer s.mu.Unlock()
	e.pending = false
}

// want takes the answer that the receiver does not have an offered extent.
func (s *Sender) want(e *entry) {
	s.mu.Lock()
	e.wanted = true
	s.mu.Unlock()
	s.requeue(e)
}

// requeue puts entries back at their place in the stream. The copy cannot move before it has them.
func (s *Sender) requeue(entries ...*entry) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.queue = slices.DeleteFunc(append(s.queue, entries...), func(e *entry) bool { return e.dropped })
	slices.SortFunc(s.queue, func(a, b *entry) int { return cmp.Compare(a.message.Seq, b.message.Seq) })
	if len(s.queue) > 0 {
		signal(s.work)
	}
}

// steadyTime is less than one stream takes to carry link.RenewAfter bytes.
const steadyTime = time.Minute

// run connects whenever there is something to send.
func (s *Sender) run() {
	var pace pacer
	for {
		select {
		case <-s.work:
		case <-s.ctx.Done():
			return
		}
		ctx, hangUp := context.WithCancel(s.ctx)
		s.mu.Lock()
		r := s.route
		s.hangUp = hangUp
		s.mu.Unlock()
		began := time.Now()
		unanswered, err := s.serve(ctx, r, &pace)
		if ctx.Err() == nil {
			s.cfg.Log.Debug("the connection to a recovery copy has ended", "vm", s.cfg.VM, "to", r.to, "reason", err)
			if time.Since(began) < steadyTime { // one that has lasted may only have been worn, and writes are piling up
				_ = sleep(ctx, s.cfg.Patience/10)
			}
		}
		hangUp()
		s.requeue(unanswered...)
	}
}

func sleep(ctx context.Context, d time.Duration) error {
	if d <= 0 {
		return nil
	}
	select {
	case <-time.After(d):
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}
