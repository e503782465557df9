package link

import (
	"context"
	"errors"
	"fmt"
	"net"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// Network makes the connections below TLS. Hosts use TCP; tests may use a network in memory.
//
// Connections must support deadlines and must buffer what is written, as TCP does: both ends of a handshake may write at once.
type Network interface {
	// Listen accepts connections at address (host:port). After Close, Accept returns an error that wraps net.ErrClosed.
	Listen(ctx context.Context, address string) (net.Listener, error)
	// Dial connects to address. from is this machine's own listening address on the same link; empty: any of them.
	Dial(ctx context.Context, from, address string) (net.Conn, error)
}

// tcp is the kernel's network.
type tcp struct {
	silence time.Duration // see Config.Silence; 0: the kernel's default
}

func (t tcp) Listen(ctx context.Context, address string) (net.Listener, error) {
	return (&net.ListenConfig{Control: t.tune}).Listen(ctx, "tcp", address)
}

// Dial binds the connection to the host of from, so that the traffic takes that link.
func (t tcp) Dial(ctx context.Context, from, address string) (net.Conn, error) {
	dialer := net.Dialer{Control: t.tune}
	if from != "" {
		host, _, err := net.SplitHostPort(from)
		if err != nil {
			return nil, fmt.Errorf("own address: %w", err)
		}
		dialer.LocalAddr = &net.TCPAddr{IP: net.ParseIP(host)}
	}
	return dialer.DialContext(ctx, "tcp", address)
}

// tune has the kernel drop a connection whose peer is silent, and send without pacing: a host may default to BBR, which
// spaces packets by a timer while a guest waits.
func (t tcp) tune(_, _ string, c syscall.RawConn) error {
	var failure error
	err := c.Control(func(fd uintptr) {
		failure = unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_USER_TIMEOUT, int(t.silence.Milliseconds()))
		for _, algorithm := range []string{"cubic", "reno"} { // reno is always allowed
			if unix.SetsockoptString(int(fd), unix.IPPROTO_TCP, unix.TCP_CONGESTION, algorithm) == nil {
				break
			}
		}
	})
	return errors.Join(err, failure)
}
