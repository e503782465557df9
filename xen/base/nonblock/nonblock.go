// Package nonblock reads and writes sockets without telling Go's scheduler that a system call is under way.
//
// Package net treats each call as one that might block, although its sockets never do. In a daemon that was idle, that wakes the
// runtime's monitor thread, which then polls until the daemon is idle again: several context switches and timer interrupts for each
// message, all of which go through the hypervisor in dom0. Waiting, deadlines and Close are still those of package net.
package nonblock

import (
	"io"
	"net"
	"os"
	"syscall"
)

// largest is the most that one call may copy. The garbage collector cannot stop the program meanwhile.
const largest = 128 << 10

type conn struct {
	net.Conn
	raw syscall.RawConn
}

// Wrap returns the same connection with cheaper reads and writes, or c itself if it is no TCP, UDP or Unix socket. Concurrent writes may
// be interleaved.
func Wrap(c net.Conn) net.Conn {
	switch c.(type) {
	case *net.TCPConn, *net.UDPConn, *net.UnixConn:
		if raw, err := c.(syscall.Conn).SyscallConn(); err == nil {
			return &conn{c, raw}
		}
	}
	return c
}

// SyscallConn implements syscall.Conn.
func (c *conn) SyscallConn() (syscall.RawConn, error) { return c.raw, nil }

func (c *conn) Read(b []byte) (n int, err error) {
	if len(b) == 0 || len(b) > largest {
		return c.Conn.Read(b)
	}
	ended := c.raw.Read(func(fd uintptr) bool {
		n, err = read(fd, b)
		return err != syscall.EAGAIN
	})
	switch {
	case ended != nil, err == syscall.EINTR:
		return c.Conn.Read(b) // reports a deadline or Close in the usual form
	case err != nil:
		return 0, c.failure("read", err)
	case n == 0:
		return 0, io.EOF
	}
	return n, nil
}

func (c *conn) Write(b []byte) (n int, err error) {
	if len(b) == 0 || len(b) > largest {
		return c.Conn.Write(b)
	}
	_ = c.raw.Write(func(fd uintptr) bool { // the ordinary write below meets the same error
		n, err = write(fd, b)
		return true
	})
	if err != nil && err != syscall.EAGAIN && err != syscall.EINTR {
		return 0, c.failure("write", err)
	}
	if n = max(n, 0); n == len(b) {
		return n, nil
	}
	rest, err := c.Conn.Write(b[n:])
	return n + rest, err
}

// failure returns the error that package net would.
func (c *conn) failure(op string, err error) error {
	return &net.OpError{Op: op, Net: c.LocalAddr().Network(), Source: c.LocalAddr(), Addr: c.RemoteAddr(), Err: os.NewSyscallError(op, err)}
}
