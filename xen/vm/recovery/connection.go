package recovery

import (
	"bufio"
	"context"
	"encoding/binary"
	"errors"
	"io"
	"net"
	"slices"
	"sync"
	"time"

	"holdfast/engine/model"
	"holdfast/xen/member/link"
)

// A connection begins with the VM's number (2 bytes). Frames follow: a length (4 bytes), and a message as package link encodes it, whose
// data is a payload. The receiver answers with receipts: a kind (1 byte) and a count (4 bytes). All numbers are little-endian.
const (
	receiptBytes   = 1 // so many more bytes were read, and all frames that end in them are answered
	receiptArrived = 2 // the oldest unanswered frame went to the engine; the count is the size of its data, in sectors
	receiptWanted  = 3 // it offers an extent that the receiver does not have

	receiptSize = 5
	maxFrame    = maxPayload + 1<<10
)

// batchTime is how long entries are collected before they are sent. Waking up and writing to a socket for each one
// would cost the primary more than the data does, and the time is small beside the round trip to another site.
const batchTime = 5 * time.Millisecond

var errProtocol = errors.New("the other host does not follow the protocol of recovery streams")

// connection is the sender's end of one.
type connection struct {
	sender *Sender
	ctx    context.Context
	conn   net.Conn
	pacer  *pacer
	room   chan struct{} // the window may have some

	mu         sync.Mutex
	window     window
	unanswered []*entry
}

// serve sends over one connection until that fails or ctx ends, and returns the entries that may not have arrived.
func (s *Sender) serve(ctx context.Context, r route, pace *pacer) (unanswered []*entry, err error) {
	conn, err := s.cfg.Dial(ctx, r.to, r.link)
	if err != nil {
		return nil, err
	}
	ctx, fail := context.WithCancelCause(ctx)
	context.AfterFunc(ctx, func() { _ = conn.Close() })
	c := &connection{sender: s, ctx: ctx, conn: conn, pacer: pace, room: make(chan struct{}, 1), window: newWindow()}
	var reader sync.WaitGroup
	reader.Go(func() { fail(c.readReceipts()) })
	fail(c.writeFrames())
	reader.Wait()
	return c.unanswered, context.Cause(ctx)
}

func (c *connection) writeFrames() error {
	enc, err := newEncoder()
	if err == nil {
		_, err = c.conn.Write(binary.LittleEndian.AppendUint16(nil, uint16(c.sender.cfg.VM)))
	}
	w := bufio.NewWriterSize(c, chunkBytes)
	for frame := make([]byte, 4); err == nil; {
		e, held := c.sender.next()
		if e == nil {
			if err = w.Flush(); err == nil {
				err = c.waitForBatch()
			}
			continue
		}
		c.mu.Lock()
		c.unanswered = append(c.unanswered, e)
		c.mu.Unlock()
		m := &held.message
		m.Data = enc.encode(held.data, m.Kind == model.MsgShipExtent && !held.wanted)
		held.data.Lease.Release()
		frame = link.Encode(frame[:4], m)
		binary.LittleEndian.PutUint32(frame, uint32(len(frame)-4))
		_, err = w.Write(frame)
	}
	return err
}

// waitForBatch returns when there may be more to send. An entry that follows a pause is not delayed.
func (c *connection) waitForBatch() error {
	if err := sleep(c.ctx, batchTime); err != nil {
		return err
	}
	return c.wait(c.sender.work)
}

func (c *connection) wait(signaled <-chan struct{}) error {
	select {
	case <-signaled:
		return nil
	case <-c.ctx.Done():
		return context.Cause(c.ctx)
	}
}

// Write sends as fast as the bandwidth limit and the window allow.
func (c *connection) Write(b []byte) (written int, err error) {
	meter := c.sender.cfg.Meter
	for part := range slices.Chunk(b, chunkBytes) {
		err = sleep(c.ctx, c.pacer.delay(len(part), meter.Limit.Load(), time.Now()))
		for err == nil && !c.enterWindow(len(part)) {
			err = c.wait(c.room)
		}
		if err == nil {
			_, err = c.conn.Write(part)
		}
		if err != nil {
			return written, err
		}
		written += len(part)
		meter.Wire.Add(uint64(len(part)))
	}
	return written, nil
}

func (c *connection) enterWindow(bytes int) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.window.fits(bytes) {
		return false
	}
	idle := c.window.inFlight() == 0
	if c.window.send(bytes, time.Now()); idle {
		c.expectReceipt()
	}
	return true
}

// expectReceipt sets the deadline for the next one. TCP would not notice a host that has acknowledged everything and then lost its power.
func (c *connection) expectReceipt() {
	var deadline time.Time
	if c.window.inFlight() > 0 {
		deadline = time.Now().Add(c.sender.cfg.Patience)
	}
	_ = c.conn.SetReadDeadline(deadline) // on a closed connection the read fails too
}

func (c *connection) readReceipts() error {
	for r, b := bufio.NewReader(c.conn), make([]byte, receiptSize); ; {
		if _, err := io.ReadFull(r, b); err != nil {
			return err
		}
		if err := c.takeReceipt(b[0], int64(binary.LittleEndian.Uint32(b[1:]))); err != nil {
			return err
		}
	}
}

func (c *connection) takeReceipt(kind byte, count int64) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	defer c.expectReceipt()
	switch {
	case kind == receiptBytes && count <= c.window.inFlight():
		c.window.acknowledge(count, time.Now())
		signal(c.room)
		return nil
	case kind == receiptArrived && len(c.unanswered) > 0:
		c.sender.cfg.Meter.Data.Add(uint64(count) * sector)
		c.sender.arrived(c.unanswered[0])
	case kind == receiptWanted && len(c.unanswered) > 0:
		c.sender.want(c.unanswered[0])
	default:
		return errProtocol
	}
	c.unanswered = c.unanswered[1:]
	return nil
}
