package nbd

import (
	"errors"
	"net"
	"sync"
	"syscall"

	"golang.org/x/sys/unix"

	"holdfast/xen/base/nonblock"
)

// Reply answers the request, and never waits. A read without an error is answered with its data, in parts that nobody changes afterwards.
//
// net.ErrClosed hangs up in place of an answer. The kernel's client then asks the next server, whereas it would pass any error on to the guest.
func (q *Request) Reply(err error, data ...[]byte) {
	number := uint32(0)
	switch {
	case err == nil:
	case errors.Is(err, syscall.ENOSPC):
		number = errorNoSpace
	case errors.Is(err, net.ErrClosed):
		q.conn.close()
	default:
		number = errorIO
	}
	q.conn.send(q, number, data)
}

// conn is a connection with requests under way.
type conn struct {
	raw   net.Conn
	small net.Conn // raw, for writes of one part
	room  *Room
	ended chan struct{} // closed when nothing is written any more

	mu       sync.Mutex
	more     *sync.Cond // there is something to write
	answered *sync.Cond // no request is without its reply
	out      batch
	busy     int // requests without a reply on the wire
	closed   bool
}

// batch is replies that wait to be written.
type batch struct {
	parts   net.Buffers
	replies int
	taken   int // of the room
}

// ahead is how many bytes of replies the kernel is asked to keep. With its usual 200 KiB, client and server wake each other five times for each MiB.
const ahead = 1 << 20

func newConn(raw net.Conn, room *Room) *conn {
	c := &conn{raw: raw, small: nonblock.Wrap(raw), room: room, ended: make(chan struct{})}
	c.more, c.answered = sync.NewCond(&c.mu), sync.NewCond(&c.mu)
	if s, ok := raw.(syscall.Conn); ok {
		if socket, err := s.SyscallConn(); err == nil { // best effort: only root may force the size
			_ = socket.Control(func(fd uintptr) { _ = unix.SetsockoptInt(int(fd), unix.SOL_SOCKET, unix.SO_SNDBUFFORCE, ahead) })
		}
	}
	return c
}

// Confirm answers writes that are done. Those of one connection wake its client once.
func Confirm(writes []*Request) {
	for len(writes) > 0 {
		c, heads := writes[0].conn, make([]byte, 0, replyBytes*len(writes))
		var b batch
		for ; len(writes) > 0 && writes[0].conn == c; writes = writes[1:] {
			heads = writes[0].appendHead(heads, 0)
			b.replies, b.taken = b.replies+1, b.taken+writes[0].taken
		}
		b.parts = net.Buffers{heads}
		c.add(b)
	}
}

// replyBytes is the size of a reply without data.
const replyBytes = 16

func (q *Request) appendHead(b []byte, number uint32) []byte {
	return be.AppendUint64(be.AppendUint32(be.AppendUint32(b, magicReply), number), q.cookie)
}

// send answers a request.
func (c *conn) send(q *Request, number uint32, data [][]byte) {
	parts := append(make(net.Buffers, 0, 1+len(data)), q.appendHead(make([]byte, 0, replyBytes), number))
	if q.Op == Read && number == 0 {
		parts = append(parts, data...)
	}
	c.add(batch{parts, 1, q.taken})
}

// add writes replies at once, or queues them for the writing goroutine. The room bounds that queue.
func (c *conn) add(b batch) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.closed {
		c.room.give(b.taken)
		return
	}
	// If these are all that the client waits for, nothing else is queued or being written, and no further reply would join them.
	if c.busy == b.replies && len(b.parts) == 1 {
		b.parts[0] = b.parts[0][nonblock.TryWrite(c.small, b.parts[0]):]
		if len(b.parts[0]) == 0 {
			c.written(b)
			return
		}
	}
	c.out = batch{append(c.out.parts, b.parts...), c.out.replies + b.replies, c.out.taken + b.taken}
	c.more.Signal()
}

// begin notes a request, and waits for room for it. It reports whether that is the only one without a reply.
func (c *conn) begin(q *Request) bool {
	q.taken = c.room.take(q.Length)
	c.mu.Lock()
	defer c.mu.Unlock()
	c.busy++
	return c.busy == 1
}

// drain waits until every request has its reply.
func (c *conn) drain() {
	c.mu.Lock()
	defer c.mu.Unlock()
	for c.busy > 0 && !c.closed {
		c.answered.Wait()
	}
}

// write writes replies, all that wait at once.
func (c *conn) write() {
	defer close(c.ended)
	c.mu.Lock()
	defer c.mu.Unlock()
	for !c.closed {
		if c.out.replies == 0 {
			c.more.Wait()
			continue
		}
		out := c.out
		c.out = batch{}
		c.mu.Unlock()
		to := c.raw // only this one writes several parts in one system call
		if len(out.parts) == 1 {
			to = c.small
		}
		if _, err := out.parts.WriteTo(to); err != nil {
			_ = c.raw.Close() // ends the reading
		}
		c.mu.Lock()
		c.written(out)
	}
	c.room.give(c.out.taken)
}

// written ends the requests of a batch. mu is held.
func (c *conn) written(b batch) {
	c.room.give(b.taken)
	if c.busy -= b.replies; c.busy == 0 {
		c.answered.Broadcast()
	}
}

// close ends the connection. Replies that come later go nowhere.
func (c *conn) close() {
	c.mu.Lock()
	c.closed = true
	c.more.Signal()
	c.answered.Broadcast()
	c.mu.Unlock()
	_ = c.raw.Close()
}
