package replica

import (
	"bufio"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"math"
	"net"
	"sync"
	"time"
)

// errWorn ends a transfer whose connections need new keys.
var errWorn = errors.New("replica: the connections have carried enough")

// transfer lasts as long as a Sender's first connection. Sender.mu guards what changes.
type transfer struct {
	sender *Sender
	ctx    context.Context
	end    context.CancelCauseFunc
	group  sync.WaitGroup // of the second connection

	first, second *flow  // second is nil while there is none
	next          uint64 // the number of the first part that no flow has
	leaving       int    // checkpoints whose message is written, while the second flow still writes
	offers        uint64 // the bits with which the receiver has answered the hello
	dialled       bool   // there is a second flow, or an attempt to make one
	carried       int64  // bytes of the parts that both flows were given, uncompressed
	blockage      blockage
}

// flow is one connection of a transfer. Sender.mu guards what changes, but for writer.
type flow struct {
	ctx    context.Context
	end    context.CancelCauseFunc
	conn   net.Conn
	in     *bufio.Reader
	writer partWriter

	after    uint64 // the number after its last part; 0 for a new second flow, which so begins with a partSkip
	writing  bool
	inFlight []flight // its parts that are not known to have arrived, the oldest first
	bytes    int      // of those
	receipt  uint64   // the number in the newest one
	speed
}

// flight is a part that was left to a flow.
type flight struct {
	number uint64
	bytes  int
}

// connect serves one transfer until it fails.
func (s *Sender) connect() error {
	t := &transfer{sender: s}
	t.ctx, t.end = context.WithCancelCause(s.ctx)
	defer t.end(nil)
	s.mu.Lock()
	s.abandon = func() { t.end(nil) }
	s.mu.Unlock()
	f, twin, received, err := t.open(s.dial, s.hello)
	if err != nil {
		return err
	}
	s.mu.Lock()
	// A twin never changes its answer, and what is queued may rely on it.
	answer := answerIn(t.offers)
	forgotten := received < s.confirmed || s.twin != 0 && (s.twin != twin || s.answer != answer)
	if s.twin == 0 {
		s.answer, s.differences = answer, t.offers&differencesBit != 0
	}
	s.twin, t.first, t.next, f.after = twin, f, received, received
	s.changed.Broadcast()
	s.mu.Unlock()
	if forgotten {
		f.close(nil)
		return ErrForgotten
	}
	s.confirm(received)
	t.end(t.serve(f))
	t.group.Wait()
	s.mu.Lock()
	t.blockage.clear()
	s.mu.Unlock()
	return context.Cause(t.ctx)
}

// open makes a connection that ends with the transfer, and returns the twin's number and how many parts the receiver has.
func (t *transfer) open(dial func(context.Context) (net.Conn, error), hello Hello) (_ *flow, twin, received uint64, err error) {
	conn, err := dial(t.ctx)
	if err != nil {
		return nil, 0, 0, err
	}
	f := &flow{conn: conn, in: bufio.NewReader(conn)}
	f.ctx, f.end = context.WithCancelCause(t.ctx)
	context.AfterFunc(f.ctx, func() {
		_ = conn.Close() // ends the reading and writing
		t.sender.mu.Lock()
		defer t.sender.mu.Unlock()
		t.sender.changed.Broadcast()
	})
	if _, err = conn.Write(hello.encode()); err == nil {
		twin, err = readWord(f.in)
	}
	if err == nil {
		received, err = t.readCount(f)
	}
	if err != nil {
		f.close(err)
		return nil, 0, 0, fmt.Errorf("the other host does not accept the memory copy: %w", err)
	}
	t.sender.mu.Lock()
	defer t.sender.mu.Unlock()
	f.writer = partWriter{conn: conn, compress: t.offers&compressBit != 0}
	return f, twin, received, nil
}

// close returns when the connection is closed.
func (f *flow) close(why error) {
	f.end(why)
	_ = f.conn.Close()
}

// serve writes a flow's parts and reads its answers, until either fails.
func (t *transfer) serve(f *flow) error {
	var reader sync.WaitGroup
	reader.Go(func() { f.end(t.read(f)) })
	err := t.write(f)
	f.close(err)
	reader.Wait()
	return errors.Join(err, context.Cause(f.ctx))
}

func (t *transfer) read(f *flow) error {
	s := t.sender
	for {
		count, err := t.readCount(f)
		if err != nil {
			return err
		}
		s.mu.Lock()
		t.arrived(t.first, count)
		t.arrived(t.second, count)
		s.mu.Unlock()
		s.confirm(count)
		t.judge()
		if t.worn() {
			t.end(errWorn)
		}
	}
}

// worn reports whether it is time for new connections. The best moment is when all is confirmed: nothing is sent twice then, and the
// handshake takes place while the guest runs. A stream that is never idle is interrupted after half as many bytes again.
func (t *transfer) worn() bool {
	s := t.sender
	s.mu.Lock()
	defer s.mu.Unlock()
	return t.carried >= s.renewAfter && len(s.kept) == 0 || t.carried >= s.renewAfter*3/2
}

// readCount returns the next count of parts, and takes the limits and receipts that come before it.
func (t *transfer) readCount(f *flow) (uint64, error) {
	const offers = compressBit | spreadBit | transparentBit | declinedBit | differencesBit
	s := t.sender
	for {
		word, err := readWord(f.in)
		if err != nil || word&(limitBit|receiptBit) == 0 {
			return word, err
		}
		s.mu.Lock()
		if word&limitBit != 0 {
			t.offers |= word & offers
			s.limit = int(min(max(word&^(limitBit|offers), 1), math.MaxInt32))
		} else {
			f.receipt = word &^ receiptBit
			t.arrived(f, f.receipt+1)
			f.since = time.Now()
			s.changed.Broadcast()
		}
		s.mu.Unlock()
		t.judge()
	}
}

func readWord(r io.Reader) (uint64, error) {
	var b [8]byte
	_, err := io.ReadFull(r, b[:])
	return binary.LittleEndian.Uint64(b[:]), err
}

// arrived notes that the receiver has those of a flow's parts that are below a number. f may be nil. mu is held.
func (t *transfer) arrived(f *flow, below uint64) {
	if f == nil {
		return
	}
	bytes := 0
	for len(f.inFlight) > 0 && f.inFlight[0].number < below {
		bytes, f.inFlight = bytes+f.inFlight[0].bytes, f.inFlight[1:]
	}
	if bytes == 0 {
		return
	}
	now := time.Now()
	if t.spreading() && bytes >= batchBytes/2 { // the time of less is mostly latency
		f.measure(bytes, now.Sub(f.since), &t.other(f).speed)
	}
	f.bytes, f.since = f.bytes-bytes, now
}
