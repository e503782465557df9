package replica

import (
	"bufio"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"sync"

	"holdfast/engine/model"
	"holdfast/xen/base/buffer"
	"holdfast/xen/base/iolock"
	"holdfast/xen/hypervisor/state"
	"holdfast/xen/member/link"
)

// ErrPart is wrapped when a part cannot be read.
var ErrPart = errors.New("replica: damaged part")

// Checkpoint is a checkpoint that is here whole.
type Checkpoint struct {
	Changes []*state.Changes
	Machine state.Machine // nobody may change its bytes, because the next checkpoint's are made from them

	from   *Receiver // that has reserved bytes for it
	bytes  int64
	bodies [][]byte // the pooled buffers that Changes refer to
}

// Receiver takes the state of one guest in one session. Serve is called once for each connection, one at a time.
// ServeSecond runs beside it. Write and Whole are called one at a time, in the order of the parts.
type Receiver struct {
	// Twin is the number of the twin, which no other one has had; not 0.
	Twin uint64
	// Write puts pages of the first copy into the twin, and keeps none.
	Write func(changes *state.Changes) error
	// Whole takes a checkpoint and the engine's message about it; it must not wait. With Memory, the checkpoint has to be released.
	Whole func(c *Checkpoint, m *model.Message)
	// Memory bounds what the Receiver keeps, whatever the sender does; nil: nothing does.
	Memory Memory
	// Compress, Spread and Differences are those of the sender's Hello.
	Compress, Spread, Differences bool
	// Transparent answers Hello.Transparent, always the same. It is first called by Serve. nil: the sender has not asked.
	Transparent func() Answer

	// These belong to the connection that has the part which is due.
	open   Checkpoint
	copied bool          // a checkpoint is complete, so the first copy is over
	last   state.Machine // from the last partDifferences

	refused error // why it takes nothing more
	ledger  ledger

	mu       sync.Mutex
	received uint64              // parts that were taken, and so the number of the one that is due
	claimed  map[uint64]*arrival // parts that are being read, or wait for their turn
	advanced chan struct{}       // closed when received grows; nil if nobody waits
	serving  *serving            // nil: there is no connection
}

// ReadHello reads what a connection is about.
func ReadHello(conn net.Conn) (Hello, error) {
	var b [helloBytes]byte
	_, err := io.ReadFull(conn, b[:])
	return decodeHello(b[:]), err
}

// Serve takes parts until the connection fails. After ErrTooLarge the Receiver takes nothing more, and the twin keeps its last checkpoint.
func (r *Receiver) Serve(conn net.Conn) error { return r.ServeContext(context.Background(), conn) }

// ServeContext is Serve for a Receiver that may wait for its Memory. ctx ends that wait.
func (r *Receiver) ServeContext(ctx context.Context, conn net.Conn) error {
	if r.refused != nil {
		return r.refused
	}
	ctx, cancel := context.WithCancel(ctx)
	s := &serving{ctx: ctx, cancel: cancel, first: conn}
	r.mu.Lock()
	r.serving, r.claimed = s, map[uint64]*arrival{}
	r.mu.Unlock()

	first := r.newInbound(conn)
	first.tells = true
	err := first.serve(ctx)
	if failure := r.endServing(s); failure != nil && !errors.Is(err, ErrTooLarge) {
		err = failure
	}
	if errors.Is(err, ErrTooLarge) {
		r.account(r.open.bytes, 0)
		r.open, r.refused = Checkpoint{}, err
	}
	return err
}

// inbound is one connection of a Receiver.
type inbound struct {
	*Receiver
	conn   net.Conn
	in     *bufio.Reader
	next   uint64 // the number of the next part on this connection
	inPart bool   // it has begun a part, which no other connection will bring
	tells  bool   // it tells the limit; only one connection does, or an old limit could overtake a new one
	told   uint64 // the limit that the sender knows

	writing iolock.Mutex
	out     []byte
}

func (r *Receiver) newInbound(conn net.Conn) *inbound {
	return &inbound{Receiver: r, conn: conn, in: bufio.NewReaderSize(conn, readAhead), next: r.count()}
}

// serve takes and confirms parts until something fails.
func (c *inbound) serve(ctx context.Context) error {
	words := append(make([]uint64, 0, 3), c.Twin)
	for ; ; words = words[:0] {
		if limit := c.limitWord(); c.tells && limit != c.told {
			words, c.told = append(words, limit), limit
		}
		if err := c.write(append(words, c.count())...); err != nil {
			return err
		}
		if err := c.batch(ctx); err != nil {
			return err
		}
	}
}

// write sends words in one write. The other connection may call it too.
func (c *inbound) write(words ...uint64) error {
	c.writing.Lock()
	defer c.writing.Unlock()
	c.out = c.out[:0]
	for _, word := range words {
		c.out = binary.LittleEndian.AppendUint64(c.out, word)
	}
	_, err := c.conn.Write(c.out)
	return err
}

// readAhead is more than a TLS record, so that the Receiver sees whether another part came with the present one.
const readAhead = 32 << 10

// limitWord returns the limit as it is sent.
func (r *Receiver) limitWord() uint64 {
	offers := bitIf(r.Compress, compressBit) | bitIf(r.Spread, spreadBit) | bitIf(r.Differences, differencesBit)
	return limitBit | offers | r.answer().bits() | r.limit()
}

func (r *Receiver) answer() Answer {
	if r.Transparent == nil {
		return Unanswered
	}
	return r.Transparent()
}

// batch takes parts that are confirmed together: small ones that arrived at once, up to the end of a checkpoint.
func (c *inbound) batch(ctx context.Context) error {
	for taken := int64(0); taken < batchBytes; {
		head, err := c.readHead(c.in)
		if err == nil && head.kind == partSkip {
			if err = c.skip(); err == nil {
				continue
			}
		}
		if err == nil {
			err = c.part(ctx, head)
		}
		if err != nil {
			return err
		}
		if taken += partHead + head.size; head.kind == partMessage || c.in.Buffered() == 0 {
			break
		}
	}
	return nil
}

// largest is the size of the largest body of each kind of part.
var largest = map[partKind]int64{
	partCopy: state.MostBytes, partPages: state.MostBytes, partMachine: largestPart, partDifferences: largestPart, partMessage: 4 << 10,
}

// header is what precedes the body of a part.
type header struct {
	kind       partKind
	size       int64 // of the body, uncompressed
	compressed bool
}

func (r *Receiver) readHead(in io.Reader) (header, error) {
	var b [partHead]byte
	if _, err := io.ReadFull(in, b[:]); err != nil {
		return header{}, err
	}
	h := header{kind: kindOf(b[:]), size: int64(binary.LittleEndian.Uint32(b[:])) - 1}
	if plain := h.kind &^ compressedKind; r.Compress && plain != h.kind && plain.hasPages() {
		h.kind, h.compressed = plain, true
	}
	switch most, known := largest[h.kind]; {
	case h.kind == partSkip && r.Spread && h.size == skipBytes:
	case !known:
		return h, fmt.Errorf("%w: kind %d, of a later version", ErrPart, h.kind)
	case h.size < 0 || h.size > most:
		return h, fmt.Errorf("%w: %d bytes", ErrPart, h.size)
	}
	return h, nil
}

// part reads the body of a part, and takes it when it is due. Nothing is allocated for it before its memory is reserved.
func (c *inbound) part(ctx context.Context, h header) error {
	c.inPart = true
	a := &arrival{header: h, number: c.next, from: c}
	c.next++
	if err := c.claim(ctx, a); err != nil {
		return err
	}
	var err error
	if a.body, err = readBody(c.in, h); err != nil {
		return err
	}
	if c.needsReceipt(a) {
		if err := c.write(receiptBit | a.number); err != nil {
			return err
		}
	}
	if err := c.takeFrom(ctx, c.arrive(a)); err != nil {
		return err
	}
	c.inPart = false
	return nil
}

// takeFrom takes a part that is due, and those that have waited for it. a may be nil.
func (c *inbound) takeFrom(ctx context.Context, a *arrival) error {
	var other *inbound
	for ; a != nil; a = c.advance() {
		if a.kind == partDifferences {
			if err := c.reserveApplied(ctx, a); err != nil {
				return err
			}
		}
		if err := c.take(a.kind, a.body); err != nil {
			return err
		}
		if a.kind == partPages || a.kind == partMachine || a.kind == partDifferences {
			c.open.bytes += a.reserved
		} else {
			c.drop(a)
		}
		if a.from != c {
			other = a.from
		}
	}
	if other != nil {
		_ = other.write(c.count()) // in case this link has just failed; the other connection notices its own errors
		// The receipt is repeated, so that the sender does not count the time since the first one against this link.
		return c.write(receiptBit | (c.next - 1))
	}
	return nil
}

// drop gives back the memory of a part.
func (r *Receiver) drop(a *arrival) {
	if a.kind.hasPages() && a.body != nil {
		recycle(a.body)
	}
	r.account(a.reserved, 0)
}

// readBody reads pages into a pooled buffer. What is decoded from other parts outlives their checkpoint.
func readBody(in io.Reader, h header) (body []byte, err error) {
	if h.kind.hasPages() {
		body = buffer.Get(int(h.size))
	} else {
		body = make([]byte, h.size)
	}
	if h.compressed {
		return body, readBlocks(in, body)
	}
	_, err = io.ReadFull(in, body)
	return body, err
}

func (r *Receiver) take(kind partKind, body []byte) error {
	switch kind {
	case partCopy, partPages:
		if kind == partCopy && r.copied {
			return fmt.Errorf("%w: pages of the first copy after a checkpoint", ErrPart)
		}
		changes, err := state.Decode(body)
		if err != nil {
			return err
		}
		if kind == partCopy {
			return r.Write(changes)
		}
		r.open.Changes, r.open.bodies = append(r.open.Changes, changes), append(r.open.bodies, body)
	case partMachine, partDifferences:
		machine, err := decodeMachine(body)
		if err != nil {
			return err
		}
		if len(machine.Transparent) > 0 && r.answer() != Accepted {
			return fmt.Errorf("%w: a transparent checkpoint, which the twin has not accepted", ErrPart)
		}
		if kind == partDifferences {
			if err := r.applyDifferences(&machine); err != nil {
				return err
			}
		}
		r.open.Machine = machine
	case partMessage:
		m, err := link.Decode(body)
		if err != nil {
			return err
		}
		whole := r.open
		r.open, r.copied, whole.from = Checkpoint{}, true, r
		r.account(0, 1)
		r.Whole(&whole, m)
	}
	return nil
}
