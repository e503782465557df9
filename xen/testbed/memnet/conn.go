package memnet

import (
	"bytes"
	"io"
	"net"
	"net/netip"
	"os"
	"slices"
	"syscall"
	"time"
)

const (
	// window is how many bytes may have been written and not read before a writer blocks.
	window = 1 << 20
	// largestSegment lets a large write arrive piece by piece.
	largestSegment = 64 << 10
	// keepAlive is Go's default interval of probes, by which an idle connection finds that its other end is gone.
	keepAlive = 15 * time.Second
)

// segment is data, a keep-alive probe without any, or the end of the stream.
type segment struct {
	data    []byte
	fin     bool
	arrival time.Time
}

// conn is one end of a connection.
type conn struct {
	network *Network
	stack   *Stack
	address netip.AddrPort
	peer    *conn
	closed  bool  // by the process; the kernel still sends what is left
	err     error // why the kernel has forgotten the connection

	inbound      []segment // on their way here, or arrived
	readable     signal
	readDeadline time.Time

	unsent        []segment // the first was lost or waits for the link, and the others wait behind it
	unread        int       // bytes written here that the other end has not read
	writable      signal
	writeDeadline time.Time

	unackedSince time.Time // zero: everything is acknowledged
	backoff      time.Duration
	timer        *time.Timer // for the next retransmission or keep-alive probe
}

func (s *Stack) newConn(address netip.AddrPort) *conn {
	c := &conn{network: s.host.network, stack: s, address: address}
	c.timer = time.AfterFunc(keepAlive, c.expire)
	s.conns = append(s.conns, c)
	return c
}

func (c *conn) Read(p []byte) (int, error) {
	c.network.mu.Lock()
	defer c.network.mu.Unlock()
	for {
		c.stack.schedule()
		if err := c.usable(c.readDeadline); err != nil {
			return 0, opError("read", c.peer.address, err)
		}
		if n := c.take(p); n > 0 || len(p) == 0 {
			return n, nil
		}
		until := c.readDeadline
		switch {
		case len(c.inbound) == 0 && c.err != nil:
			return 0, opError("read", c.peer.address, c.err)
		case len(c.inbound) == 0:
		case c.inbound[0].fin && passed(c.inbound[0].arrival):
			return 0, io.EOF
		case until.IsZero() || c.inbound[0].arrival.Before(until):
			until = c.inbound[0].arrival
		}
		c.network.wait(&c.readable, until, nil)
	}
}

// take moves the data that have arrived to p.
func (c *conn) take(p []byte) (n int) {
	for n < len(p) && len(c.inbound) > 0 && !c.inbound[0].fin && passed(c.inbound[0].arrival) {
		first := &c.inbound[0]
		copied := copy(p[n:], first.data)
		n += copied
		if first.data = first.data[copied:]; len(first.data) == 0 {
			*first, c.inbound = segment{}, c.inbound[1:]
		}
	}
	c.peer.unread -= n
	c.peer.writable.notify()
	return n
}

func (c *conn) Write(p []byte) (n int, err error) {
	c.network.mu.Lock()
	defer c.network.mu.Unlock()
	for {
		c.stack.schedule()
		if err = c.usable(c.writeDeadline); err == nil {
			err = c.err
		}
		if err != nil {
			return n, opError("write", c.peer.address, err)
		}
		for n < len(p) && c.unread < window && c.err == nil {
			size := min(len(p)-n, largestSegment, max(c.wire().rate()/int(time.Second/queueTime), 2*mtu))
			c.unread += size
			c.send(segment{data: bytes.Clone(p[n : n+size])})
			n += size
		}
		if n == len(p) {
			return n, nil
		}
		if c.err == nil {
			c.network.wait(&c.writable, c.writeDeadline, nil)
		}
	}
}

func (c *conn) usable(deadline time.Time) error {
	switch {
	case c.closed || c.stack.ended:
		return net.ErrClosed
	case !deadline.IsZero() && passed(deadline):
		return os.ErrDeadlineExceeded
	}
	return nil
}

func (c *conn) wire() *wire { return c.network.wire(c.address.Addr(), c.peer.address.Addr()) }

func passed(t time.Time) bool { return !time.Now().Before(t) }

// send transmits a segment, unless an earlier one waits.
func (c *conn) send(s segment) {
	if c.unsent = append(c.unsent, s); len(c.unsent) == 1 {
		c.transmit()
	}
}

// transmit puts the unsent segments on the wire until one is lost, and schedules what has to follow.
func (c *conn) transmit() {
	n, from, to := c.network, c.address.Addr(), c.peer.address.Addr()
	answered := n.connected(to, from)
	for len(c.unsent) > 0 && n.passes(from, to) {
		s := c.unsent[0]
		if wait := c.wire().busyUntil.Sub(time.Now().Add(queueTime)); wait > 0 && len(s.data) > mtu && answered {
			c.unackedSince = time.Time{}
			c.timer.Reset(wait)
			return
		}
		c.unsent[0], c.unsent = segment{}, c.unsent[1:]
		if c.peer.err != nil || c.peer.closed && len(s.data) > 0 {
			if answered {
				c.abort(syscall.ECONNRESET)
				return
			}
			continue
		}
		if len(s.data) > 0 || s.fin {
			s.arrival = n.arrival(from, to, len(s.data))
			c.peer.inbound = append(c.peer.inbound, s)
			c.peer.readable.notify()
		}
		if answered {
			c.unackedSince = time.Time{}
		}
	}
	switch acknowledged := len(c.unsent) == 0 && answered; {
	case acknowledged && c.closed:
		c.abort(net.ErrClosed)
	case acknowledged:
		c.unackedSince = time.Time{}
		c.timer.Reset(keepAlive)
	case c.unackedSince.IsZero():
		c.unackedSince, c.backoff = time.Now(), n.firstRetransmission()
		c.timer.Reset(c.backoff)
	}
}

// expire retransmits, gives up, or probes an idle connection.
func (c *conn) expire() {
	c.network.mu.Lock()
	defer c.network.mu.Unlock()
	if c.err != nil {
		return
	}
	if !c.unackedSince.IsZero() {
		left := c.network.timeout - time.Since(c.unackedSince)
		if left <= 0 {
			c.abort(syscall.ETIMEDOUT)
			return
		}
		c.backoff *= 2
		c.timer.Reset(min(c.backoff, left))
	}
	if len(c.unsent) == 0 {
		c.unsent = append(c.unsent, segment{})
	}
	c.transmit()
}

// abort makes the kernel forget the connection. What has been received can still be read.
func (c *conn) abort(err error) {
	c.err, c.unsent = err, nil
	c.timer.Stop()
	c.stack.conns = slices.DeleteFunc(c.stack.conns, func(other *conn) bool { return other == c })
	c.readable.notify()
	c.writable.notify()
}

func (c *conn) Close() error {
	c.network.mu.Lock()
	defer c.network.mu.Unlock()
	if c.closed {
		return opError("close", c.peer.address, net.ErrClosed)
	}
	c.close()
	return nil
}

func (c *conn) close() {
	if c.closed {
		return
	}
	c.closed = true
	c.readable.notify()
	c.writable.notify()
	unread := len(c.inbound) > 0 && !c.inbound[0].fin
	c.inbound = nil
	if c.err == nil {
		c.send(segment{fin: true})
	}
	if unread && c.peer.err == nil { // it may wait for room, and would never write what provokes a reset
		c.peer.unread = 0
		c.peer.writable.notify()
	}
}

func (c *conn) SetDeadline(t time.Time) error {
	_ = c.SetReadDeadline(t) // it cannot fail
	return c.SetWriteDeadline(t)
}

func (c *conn) SetReadDeadline(t time.Time) error {
	c.network.mu.Lock()
	defer c.network.mu.Unlock()
	c.readDeadline = t
	c.readable.notify()
	return nil
}

func (c *conn) SetWriteDeadline(t time.Time) error {
	c.network.mu.Lock()
	defer c.network.mu.Unlock()
	c.writeDeadline = t
	c.writable.notify()
	return nil
}

func (c *conn) LocalAddr() net.Addr  { return net.TCPAddrFromAddrPort(c.address) }
func (c *conn) RemoteAddr() net.Addr { return net.TCPAddrFromAddrPort(c.peer.address) }
