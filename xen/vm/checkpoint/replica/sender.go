package replica

import (
	"context"
	"encoding/binary"
	"errors"
	"net"
	"sync"
	"time"

	"holdfast/engine/model"
	"holdfast/xen/base/buffer"
	"holdfast/xen/hypervisor/state"
	"holdfast/xen/member/link"
)

// partKind says what a part is.
type partKind byte

const (
	partCopy        partKind = iota + 1 // pages of the first copy
	partPages                           // pages of a checkpoint
	partMachine                         // processors and devices of a checkpoint
	partMessage                         // the engine's message
	partSkip                            // not counted as a part: the number of the next one on this connection, if those between take the other
	partDifferences                     // a partMachine, as differences from the last part of this kind
)

func (k partKind) hasPages() bool { return k == partCopy || k == partPages }

const (
	partHead = 5 // length with the kind, kind
	// Window is how many parts of the first copy may be under way: they are kept until they are confirmed.
	Window = 16
	// largestPart is more than any part has.
	largestPart = 64 << 20
)

var (
	// ErrClosed is returned by a Sender that was closed.
	ErrClosed = errors.New("replica: closed")
	// ErrForgotten is returned when the other home has less than it had confirmed: its daemon began a new life.
	ErrForgotten = errors.New("the other host lost its part of the memory copy")
)

// Hello begins every connection: what it is about.
type Hello struct {
	VM      model.VMID
	Session uint64
	Copy    uint64 // tells two copies in one session apart: the later one has the higher number; below 1<<58
	// Compress asks whether the receiver can decompress.
	Compress bool
	// Spread asks whether the receiver takes a second connection.
	Spread bool
	// Second says that this is such a connection, for Receiver.ServeSecond. The Sender sets it.
	Second bool
	// Transparent asks whether the twin can resume from a transparent checkpoint.
	Transparent bool
	// Differences asks whether the receiver takes a machine as its differences from the last one.
	Differences bool
}

const helloBytes = 18

func (h Hello) encode() []byte {
	b := binary.LittleEndian.AppendUint16(nil, uint16(h.VM))
	b = binary.LittleEndian.AppendUint64(b, h.Session)
	h.Copy |= askLimitBit | bitIf(h.Compress, compressBit) | bitIf(h.Spread, spreadBit) | bitIf(h.Second, secondBit)
	h.Copy |= bitIf(h.Transparent, transparentBit) | bitIf(h.Differences, askDifferencesBit)
	return binary.LittleEndian.AppendUint64(b, h.Copy)
}

func decodeHello(b []byte) Hello {
	number := binary.LittleEndian.Uint64(b[10:])
	return Hello{
		VM: model.VMID(binary.LittleEndian.Uint16(b)), Session: binary.LittleEndian.Uint64(b[2:]),
		Copy:     number &^ (askLimitBit | compressBit | spreadBit | secondBit | transparentBit | askDifferencesBit),
		Compress: number&compressBit != 0, Spread: number&spreadBit != 0, Second: number&secondBit != 0,
		Transparent: number&transparentBit != 0, Differences: number&askDifferencesBit != 0,
	}
}

func bitIf(set bool, bit uint64) uint64 {
	if set {
		return bit
	}
	return 0
}

// Sender sends the state of one guest in one session.
type Sender struct {
	hello     Hello
	dial      func(ctx context.Context) (net.Conn, error)
	progress  func(epoch model.Epoch)
	sent      func()
	encoder   *state.Encoder // of checkpoints
	machines  machineEncoder
	window    int // parts of the first copy that may be under way
	ctx       context.Context
	cancel    context.CancelFunc
	done      chan struct{}
	reporting sync.Mutex // progress is called by one connection at a time

	mu         sync.Mutex
	changed    *sync.Cond
	kept       []part             // not confirmed, the oldest first
	confirmed  uint64             // parts
	twin       uint64             // at the other end; 0: not known yet
	limit      int                // pages of a checkpoint that the other end has room for; 0: not known yet
	answer     Answer             // of that twin, about transparent checkpoints
	epoch      model.Epoch        // the one that parts belong to; 0: the first copy
	abandon    context.CancelFunc // ends the present connection, or the attempt to make one; nil: there is none
	corked     bool               // less than a batch waits for the next Message
	corkedAt   uint64             // the first part that may wait so
	failure    error              // why it ended for good
	second     secondLink
	renewAfter int64 // bytes of a transfer: see transfer.worn

	differences bool // the twin's receiver takes a partDifferences
}

// part is a part on its way.
type part struct {
	epoch model.Epoch
	data  []byte
}

// recycle gives back a pooled buffer that nobody uses any more. That holds for a part once it is confirmed: it arrived.
func recycle(b []byte) { buffer.NewLease(b).Release() }

// NewSender begins to connect. The end of ctx ends it, as Close does. dial finds a way to the other home. progress is
// called when that has got more of a checkpoint, or of the first copy (0), and must not wait. sent is called when the
// last byte of a checkpoint has left.
func NewSender(ctx context.Context, hello Hello, dial func(ctx context.Context) (net.Conn, error), progress func(epoch model.Epoch), sent func()) *Sender {
	s := &Sender{hello: hello, dial: dial, progress: progress, sent: sent, encoder: &state.Encoder{}, done: make(chan struct{})}
	s.renewAfter = link.RenewAfter
	s.Resize(Window, CachePages)
	s.changed = sync.NewCond(&s.mu)
	s.ctx, s.cancel = context.WithCancel(ctx)
	go s.run()
	return s
}

// Session returns the session that it belongs to.
func (s *Sender) Session() uint64 { return s.hello.Session }

// Resize sets how many parts of the first copy may be under way, and how many pages are cached for delta encoding. What fits stays cached.
// It is for the goroutine that calls Copy and Checkpoint.
func (s *Sender) Resize(window, cachePages int) {
	s.window = max(window, 1)
	s.encoder.Resize(cachePages)
}

// Encoder returns the one of checkpoints, for state.Pages.Base. It is for the goroutine that calls Checkpoint.
func (s *Sender) Encoder() *state.Encoder { return s.encoder }

// Limit returns how many pages a checkpoint should have at most. It is known when Twin has returned.
func (s *Sender) Limit() (pages int, known bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.limit, s.limit != 0
}

// Parts returns how many parts were queued so far, and how many of them are confirmed.
func (s *Sender) Parts() (queued, confirmed uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.confirmed + uint64(len(s.kept)), s.confirmed
}

// Close ends it. What is not confirmed may have arrived or not.
func (s *Sender) Close() {
	s.cancel()
	<-s.done
}

// Copy sends pages that the twin takes at once. It waits while too much is under way, and fails with ErrClosed.
func (s *Sender) Copy(pages *state.Pages) error {
	s.mu.Lock()
	for len(s.kept) >= s.window && s.ctx.Err() == nil {
		s.changed.Wait()
	}
	s.mu.Unlock()
	if s.ctx.Err() != nil {
		return s.why()
	}
	s.pages(partCopy, &state.Encoder{}, pages)
	return nil
}

// Checkpoint sends what a checkpoint consists of. It never waits: the engine bounds how many are unacknowledged.
// A transparent checkpoint that the receiver has not accepted ends the Sender instead.
func (s *Sender) Checkpoint(epoch model.Epoch, pages *state.Pages, machine *state.Machine) {
	if s.refuses(machine) {
		return
	}
	s.mu.Lock()
	s.epoch = epoch
	s.mu.Unlock()
	s.pages(partPages, s.encoder, pages)
	s.add(s.machinePart(machine))
}

// Cork holds small parts back until the next Message or Flush, so that a small checkpoint leaves in one write with its message.
// Parts that are queued already are not held back.
func (s *Sender) Cork() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.corked, s.corkedAt = true, s.confirmed+uint64(len(s.kept))
}

// Message sends the engine's word that a checkpoint is whole.
func (s *Sender) Message(m *model.Message) { s.add(link.Encode(newPart(partMessage, 128), m)) }

// pages queues the absent ranges, and then the pages.
func (s *Sender) pages(kind partKind, encoder *state.Encoder, pages *state.Pages) {
	for first := 0; first < len(pages.Absent); {
		part, n := encoder.EncodeAbsent(newPart(kind, 0), pages, first)
		s.add(part)
		first += n
	}
	encoder.EncodeAll(pages, func(room int) []byte { return newPart(kind, room) }, func(part []byte) { s.add(trim(part)) })
}

// trim moves a part that uses little of its buffer to a smaller one. The large one then serves the next part.
func trim(part []byte) []byte {
	if len(part) > cap(part)/8 {
		return part
	}
	defer recycle(part)
	return append(buffer.Get(len(part))[:0], part...)
}

func newPart(kind partKind, room int) []byte {
	return append(buffer.Get(partHead + room)[:0], 0, 0, 0, 0, byte(kind))
}

// add queues a part.
func (s *Sender) add(data []byte) {
	binary.LittleEndian.PutUint32(data, uint32(len(data)-4))
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.failure != nil {
		return // a message must not complete a checkpoint that was refused
	}
	s.kept = append(s.kept, part{s.epoch, data})
	s.corked = s.corked && kindOf(data) != partMessage
	s.changed.Broadcast()
}

// Twin returns the number of the twin that takes the copy, as soon as it is there. It tells whether that has something already.
func (s *Sender) Twin() (uint64, error) {
	s.mu.Lock()
	for s.twin == 0 && s.ctx.Err() == nil {
		s.changed.Wait()
	}
	twin := s.twin
	s.mu.Unlock()
	if s.ctx.Err() != nil {
		return 0, s.why()
	}
	return twin, nil
}

// Flush returns when the twin has everything that was sent.
func (s *Sender) Flush() error {
	s.mu.Lock()
	s.corked = false
	s.changed.Broadcast()
	for len(s.kept) > 0 && s.ctx.Err() == nil {
		s.changed.Wait()
	}
	s.mu.Unlock()
	if s.ctx.Err() != nil {
		return s.why()
	}
	return nil
}

// Pause returns after a time, or with ErrClosed as soon as the Sender has ended.
func (s *Sender) Pause(d time.Duration) error {
	select {
	case <-time.After(d):
		return nil
	case <-s.ctx.Done():
		return s.why()
	}
}

// fail ends the Sender for good.
func (s *Sender) fail(err error) {
	s.mu.Lock()
	s.failure = err
	s.mu.Unlock()
	s.cancel()
}

// why returns why the Sender has ended.
func (s *Sender) why() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	return errors.Join(ErrClosed, s.failure)
}

// Again gives the present connection up, because nothing gets through, and makes another one. It does nothing if everything arrived.
func (s *Sender) Again() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.abandon != nil && len(s.kept) > 0 {
		s.abandon()
	}
}

// Reconnect gives the present connection up even if it works, because dial would now find a better way.
func (s *Sender) Reconnect() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.abandon != nil {
		s.abandon()
	}
}

// again is the pause between attempts to connect.
const again = 100 * time.Millisecond

// run keeps the other side connected until the Sender is closed.
func (s *Sender) run() {
	defer close(s.done)
	// This is never stopped: the loop can see the cancellation first, and stopping it then would leave the waiters asleep.
	context.AfterFunc(s.ctx, func() {
		s.mu.Lock()
		s.changed.Broadcast()
		s.mu.Unlock()
	})
	for s.ctx.Err() == nil {
		switch err := s.connect(); {
		case errors.Is(err, ErrForgotten):
			s.fail(err)
		case errors.Is(err, errFirstLags):
			s.second.Prefer()
			continue
		case errors.Is(err, errWorn):
			continue
		case errors.Is(err, errSecondLost):
			continue // the first link works, and the second has a backoff of its own
		}
		select {
		case <-time.After(again):
		case <-s.ctx.Done():
		}
	}
}

// confirm forgets parts that arrived.
func (s *Sender) confirm(n uint64) {
	s.mu.Lock()
	var newest part
	for s.confirmed < n && len(s.kept) > 0 {
		if newest.data != nil {
			recycle(newest.data)
		}
		newest, s.kept[0] = s.kept[0], part{}
		s.kept = s.kept[1:]
		s.confirmed++
	}
	s.changed.Broadcast()
	s.mu.Unlock()
	if newest.data != nil {
		s.reporting.Lock()
		s.progress(newest.epoch)
		s.reporting.Unlock()
		recycle(newest.data)
	}
}
