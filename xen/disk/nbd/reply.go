package nbd

import (
	"errors"
	"net"
	"sync"
	"syscall"

	"golang.org/x/sys/unix"

	"holdfast/xen/turns"
)

// Reply answers the request. A read without an error is answered with its data, in parts that nobody changes afterwards.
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
	raw    net.Conn
	direct syscall.RawConn // nil: there is none
	room   *Room
	ended  chan struct{} // closed when nothing is written any more
	reader turns.Reader

	mu       sync.Mutex
	more     *sync.Cond // there is something to write
	answered *sync.Cond // no request is without its reply
	writing  bool       // by the goroutine that does so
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
	c := &conn{raw: raw, room: room, ended: make(chan struct{})}
	c.more, c.answered = sync.NewCond(&c.mu), sync.NewCond(&c.mu)
	if s, ok := raw.(syscall.Conn); ok {
		c.direct, _ = s.SyscallConn()
	}
	if c.direct != nil { // a wish, which only root has granted
		_ = c.direct.Control(func(fd uintptr) { _ = unix.SetsockoptInt(int(fd), unix.SOL_SOCKET, unix.SO_SNDBUFFORCE, ahead) })
	}
	return c
}

// little is how large an answer may be that is written at once.
const little = 64 << 10

// send writes a reply, or leaves it to the goroutine that may wait.
func (c *conn) send(q *Request, number uint32, data [][]byte) {
	parts := append(make(net.Buffers, 0, 1+len(data)), be.AppendUint64(be.AppendUint32(be.AppendUint32(make([]byte, 0, 16), magicReply), number), q.cookie))
	if q.Op == Read && number == 0 {
		parts = append(parts, data...)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.closed {
		c.room.give(q.taken)
		return
	}
	if c.out.replies == 0 && !c.writing && (len(parts) == 1 || q.Length <= little) {
		if parts = c.pass(parts); len(parts) == 0 {
			c.room.give(q.taken)
			c.written(1)
			return
		}
	}
	c.out = batch{append(c.out.parts, parts...), c.out.replies + 1, c.out.taken + q.taken}
	c.more.Signal()
}

// pass writes as much as it can without waiting, and returns the rest.
func (c *conn) pass(parts net.Buffers) net.Buffers {
	if c.direct == nil {
		return parts
	}
	n := 0
	_ = c.direct.Write(func(fd uintptr) bool { // the other goroutine meets the error as well
		n, _ = unix.Writev(int(fd), parts)
		return true
	})
	for len(parts) > 0 && n >= len(parts[0]) {
		n, parts = n-len(parts[0]), parts[1:]
	}
	if n > 0 {
		parts[0] = parts[0][n:]
	}
	return parts
}

// written notes that replies are on the wire. Its caller holds mu.
func (c *conn) written(replies int) {
	if c.busy -= replies; c.busy == 0 {
		c.answered.Broadcast()
	}
}

// begin notes a request, and waits for room for it.
func (c *conn) begin(q *Request) {
	q.taken = c.room.take(q.Length)
	c.mu.Lock()
	defer c.mu.Unlock()
	c.busy++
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
		c.out, c.writing = batch{}, true
		c.mu.Unlock()
		if _, err := out.parts.WriteTo(c.raw); err != nil {
			_ = c.raw.Close() // ends the reading
		}
		c.room.give(out.taken)
		c.mu.Lock()
		c.writing = false
		c.written(out.replies)
	}
	c.room.give(c.out.taken)
}

// close ends the connection. Replies that come later go nowhere.
func (c *conn) close() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.closed = true
	c.more.Signal()
	c.answered.Broadcast()
	_ = c.raw.Close()
}
