// Package slownet gives benchmarks links with a real delay.
package slownet

import (
	"context"
	"errors"
	"net"
	"os"
	"slices"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// Network is a link.Network on TCP that delays each write. It has no bandwidth limit.
type Network struct{ Delay time.Duration }

func (n Network) Listen(ctx context.Context, address string) (net.Listener, error) {
	l, err := (&net.ListenConfig{Control: withoutPacing}).Listen(ctx, "tcp", address)
	if err != nil {
		return nil, err
	}
	return delayedListener{l, n}, nil
}

func (n Network) Dial(ctx context.Context, _, address string) (net.Conn, error) {
	return n.wrap((&net.Dialer{Control: withoutPacing}).DialContext(ctx, "tcp", address))
}

func (n Network) wrap(conn net.Conn, err error) (net.Conn, error) {
	if err != nil {
		return nil, err
	}
	fd, err := unix.TimerfdCreate(unix.CLOCK_MONOTONIC, unix.TFD_NONBLOCK|unix.TFD_CLOEXEC)
	if err != nil {
		return nil, errors.Join(err, conn.Close())
	}
	c := &delayedConn{
		Conn: conn, delay: n.Delay, timer: os.NewFile(uintptr(fd), "timer"), timerFD: fd,
		queue: make(chan delayedWrite, 256), closed: make(chan struct{}),
	}
	go c.forward()
	return c, nil
}

// withoutPacing avoids BBR, as the daemon's own network does.
func withoutPacing(_, _ string, c syscall.RawConn) error {
	return c.Control(func(fd uintptr) { _ = unix.SetsockoptString(int(fd), unix.IPPROTO_TCP, unix.TCP_CONGESTION, "reno") })
}

type delayedListener struct {
	net.Listener
	network Network
}

func (l delayedListener) Accept() (net.Conn, error) { return l.network.wrap(l.Listener.Accept()) }

// delayedConn delays on the sender's side, because the daemon reads from the socket directly.
type delayedConn struct {
	net.Conn
	delay   time.Duration
	timer   *os.File
	timerFD int
	queue   chan delayedWrite
	closed  chan struct{}
	closing sync.Once
}

type delayedWrite struct {
	data []byte
	due  time.Time
}

func (c *delayedConn) SyscallConn() (syscall.RawConn, error) {
	return c.Conn.(syscall.Conn).SyscallConn()
}

func (c *delayedConn) Write(b []byte) (int, error) {
	select {
	case c.queue <- delayedWrite{slices.Clone(b), time.Now().Add(c.delay)}:
		return len(b), nil
	case <-c.closed:
		return 0, net.ErrClosed
	}
}

// Write deadlines are ignored. They would apply to writes that have long returned: TLS sets one that has passed when it closes.

func (c *delayedConn) SetWriteDeadline(time.Time) error { return nil }
func (c *delayedConn) SetDeadline(t time.Time) error    { return c.SetReadDeadline(t) }

// Close takes effect after the writes before it.
func (c *delayedConn) Close() error {
	c.closing.Do(func() { close(c.closed) })
	return nil
}

func (c *delayedConn) forward() {
	defer c.timer.Close()
	defer c.Conn.Close()
	defer c.Close()
	for {
		select {
		case w := <-c.queue:
			if c.send(w) != nil {
				return
			}
		case <-c.closed:
			for len(c.queue) > 0 && c.send(<-c.queue) == nil {
			}
			return
		}
	}
}

// send waits for a timerfd. Go's timers can be late by as much as the whole delay, and nanosleep would take a processor from the daemon.
func (c *delayedConn) send(w delayedWrite) error {
	if left := time.Until(w.due); left > 0 {
		if err := unix.TimerfdSettime(c.timerFD, 0, &unix.ItimerSpec{Value: unix.NsecToTimespec(left.Nanoseconds())}, nil); err != nil {
			return err
		}
		if _, err := c.timer.Read(make([]byte, 8)); err != nil {
			return err
		}
	}
	_, err := c.Conn.Write(w.data)
	return err
}
