package memnet

import (
	"context"
	"net"
	"net/netip"
	"slices"
	"syscall"
	"time"
)

// Stack has the sockets of one process. It is a link.Network.
type Stack struct {
	host      *Host
	paused    bool
	ended     bool
	resumed   signal
	conns     []*conn // not a map, whose order would depend on their addresses
	listeners []*listener
}

// NewStack returns the sockets of a process that starts on the machine.
func (h *Host) NewStack() *Stack { return &Stack{host: h} }

// Pause stops the process or lets it continue. While it is stopped its calls block, and its kernel still acknowledges data.
func (s *Stack) Pause(paused bool) {
	s.host.network.mu.Lock()
	defer s.host.network.mu.Unlock()
	s.paused = paused
	s.resumed.notify()
}

// Close ends the process: its kernel closes all sockets and tells the other ends.
func (s *Stack) Close() { s.end((*conn).close) }

// Drop ends the process with its machine. The other ends are not told.
func (s *Stack) Drop() { s.end(func(c *conn) { c.abort(net.ErrClosed) }) }

func (s *Stack) end(end func(*conn)) {
	s.host.network.mu.Lock()
	defer s.host.network.mu.Unlock()
	s.ended, s.paused = true, false
	s.resumed.notify()
	for _, c := range slices.Clone(s.conns) {
		end(c)
	}
	for _, l := range s.listeners {
		l.close()
	}
}

// schedule returns when the process may run.
func (s *Stack) schedule() {
	for s.paused {
		s.host.network.wait(&s.resumed, time.Time{}, nil)
	}
}

// Listen accepts connections on one of the machine's addresses.
func (s *Stack) Listen(_ context.Context, address string) (net.Listener, error) {
	at, err := netip.ParseAddrPort(address)
	if err != nil {
		return nil, err
	}
	s.host.network.mu.Lock()
	defer s.host.network.mu.Unlock()
	switch {
	case s.ended:
		return nil, net.ErrClosed
	case !s.host.has(at.Addr()):
		return nil, opError("listen", at, syscall.EADDRNOTAVAIL)
	case s.host.listeners[at] != nil:
		return nil, opError("listen", at, syscall.EADDRINUSE)
	}
	l := &listener{stack: s, address: at}
	s.host.listeners[at], s.listeners = l, append(s.listeners, l)
	return l, nil
}

// Dial connects from the machine's address on the link of the given one, so it ignores from.
func (s *Stack) Dial(ctx context.Context, _, address string) (net.Conn, error) {
	to, err := netip.ParseAddrPort(address)
	if err != nil {
		return nil, err
	}
	i := slices.IndexFunc(s.host.addresses, func(a netip.Addr) bool { return sameLink(a, to.Addr()) })
	if i < 0 {
		return nil, opError("dial", to, syscall.ENETUNREACH)
	}
	n, from := s.host.network, s.host.addresses[i]
	n.mu.Lock()
	defer n.mu.Unlock()
	if !s.host.has(from) {
		return nil, opError("dial", to, syscall.EADDRNOTAVAIL)
	}
	if err := s.handshake(ctx, from, to.Addr()); err != nil {
		return nil, opError("dial", to, err)
	}
	l := n.hosts[to.Addr()].listeners[to]
	if l == nil {
		return nil, opError("dial", to, syscall.ECONNREFUSED)
	}
	s.host.port++
	client, server := s.newConn(netip.AddrPortFrom(from, 1<<15|s.host.port)), l.stack.newConn(to)
	client.peer, server.peer = server, client
	l.backlog = append(l.backlog, server)
	l.arrived.notify()
	return client, nil
}

// handshake returns when a packet has made the round trip.
func (s *Stack) handshake(ctx context.Context, from, to netip.Addr) error {
	n := s.host.network
	for answered := false; ; {
		s.schedule()
		switch {
		case s.ended:
			return net.ErrClosed
		case ctx.Err() != nil:
			return ctx.Err()
		case answered:
			return nil
		}
		until := time.Now().Add(n.synInterval())
		if answered = n.passes(from, to) && n.passes(to, from); answered {
			until = n.arrival(from, to, 0).Add(time.Until(n.arrival(to, from, 0)))
		}
		n.wait(&s.resumed, until, ctx.Done())
	}
}

func opError(op string, address netip.AddrPort, err error) error {
	return &net.OpError{Op: op, Net: "tcp", Addr: net.TCPAddrFromAddrPort(address), Err: err}
}

type listener struct {
	stack   *Stack
	address netip.AddrPort
	backlog []*conn
	arrived signal
	closed  bool
}

func (l *listener) Accept() (net.Conn, error) {
	n := l.stack.host.network
	n.mu.Lock()
	defer n.mu.Unlock()
	for {
		l.stack.schedule()
		if l.closed {
			return nil, opError("accept", l.address, net.ErrClosed)
		}
		if len(l.backlog) > 0 {
			c := l.backlog[0]
			l.backlog = l.backlog[1:]
			return c, nil
		}
		n.wait(&l.arrived, time.Time{}, nil)
	}
}

func (l *listener) Close() error {
	l.stack.host.network.mu.Lock()
	defer l.stack.host.network.mu.Unlock()
	l.close()
	return nil
}

func (l *listener) close() {
	if l.closed {
		return
	}
	l.closed = true
	delete(l.stack.host.listeners, l.address)
	for _, c := range l.backlog {
		c.close()
	}
	l.arrived.notify()
}

func (l *listener) Addr() net.Addr { return net.TCPAddrFromAddrPort(l.address) }
