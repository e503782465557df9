// Package link carries what members tell each other, over each of the networks that connect them.
//
//	          ┌── messages: each peer connects on each network, and both send over one of the two; what cannot leave in time is dropped
//	Net ──────┤
//	          ├── data: a connection for each direction, for messages that carry a guest's data, so that no other one waits behind them
//	          ├── background: the same for the data of resyncs, so that no write of a guest waits behind them
//	          ├── streams: a connection of its own for whatever is large, so that no message waits behind it
//	          ├── recovery streams: a connection for each VM whose writes go to a recovery copy
//	          ├── questions: a short conversation about what only the other one knows
//	          └── joins: the one conversation with a machine that is no member yet
//
// All are TLS 1.3 with the members' own keys; data are sealed with keys that it gives. A message arrives whole and unchanged, or not at all; the engine's protocol lives with
// loss, repetition and delay. A connection whose other end is silent is given up by the kernel (TCP_USER_TIMEOUT).
// One that has ended is made anew at once, before a message needs it, and one that has carried RenewAfter bytes is replaced.
//
// A key alone does not admit a connection. The key of a member that left is revoked, and of two live machines with one
// key only one is the member (runner.Identity). A machine that is refused for either reason is told why.
//
// A Net runs in a testing/synctest bubble if Config.Network is in memory. For that, its mutex is never held across I/O, and
// a connection from Dial or Ask must have at most one reader and one writer at a time: crypto/tls queues further ones on a mutex.
package link

import (
	"cmp"
	"context"
	"crypto/ed25519"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"

	"holdfast/engine/model"
	"holdfast/xen/base/nonblock"
)

// What a connection is for, negotiated by ALPN. An incompatible change gets a new number, and a release keeps speaking
// at least one version of each protocol that the release before it speaks.
const (
	protocolMessages = "holdfast-messages/2" // the number 1 is retired
	protocolSealed   = "holdfast-data/3"     // see sealed; the numbers 2 and 4 are retired
	protocolData     = "holdfast-data/1"     // in TLS records
	protocolStream   = "holdfast-stream/1"
	protocolRecovery = "holdfast-recovery/1"
	protocolQuestion = "holdfast-question/1"
	protocolJoin     = "holdfast-join/1"
)

// accepted are the protocols that a listener speaks, the preferred version first.
var accepted = []string{
	protocolMessages, protocolSealed, protocolData, protocolStream, protocolRecovery, protocolQuestion, protocolJoin,
}

// Member is who can be talked with.
type Member struct {
	Name string
	Key  Fingerprint
	// Addresses are host:port for each network, empty where it is not on it.
	Addresses [model.NumLinks]string
}

// Config is what a Net has to know.
type Config struct {
	Self    model.NodeID
	Key     ed25519.PrivateKey
	Members map[model.NodeID]Member // this one too
	// Boot tells one boot of this machine from another, and so from a clone of it.
	Boot string
	// Takeover is how long a member's machine must have sent no heartbeat before another machine with its key is admitted.
	Takeover time.Duration
	// Silence is how long the other end of a connection may not acknowledge anything before the connection is given up.
	Silence time.Duration
	// Poll is how long the reader of a data connection busy-polls for the next message before it sleeps. 0: never. It is
	// ignored on connections without a descriptor.
	Poll time.Duration
	// RenewAfter replaces the constant of that name, for tests; 0: it does not.
	RenewAfter int64
	// Message takes a received message, and owns its data. While it waits the connection is not read. alone says that
	// no other has arrived behind it.
	Message func(link model.Link, m *model.Message, alone bool)
	// Stream takes a connection that a member opened, and closes it.
	Stream func(from model.NodeID, conn net.Conn)
	// Recovery takes a connection from DialRecovery, and closes it; nil: such connections are closed at once.
	Recovery func(link model.Link, from model.NodeID, conn net.Conn)
	// Question takes a connection on which a member asks something, and closes it.
	Question func(from model.NodeID, conn net.Conn)
	// Stranger is told, again and again while it lasts, that somebody has a key that is not the expected one. He
	// answers for a member at its address, or connects from an address: then of is NoNode.
	Stranger func(link model.Link, of model.NodeID, address string, reason error)
	// Clone is told, again and again while it lasts, that a second machine with a member's key is refused; nil: nobody is.
	Clone func(of model.NodeID, r Refusal)
	// Refused is told likewise that a member refuses this machine.
	Refused func(by model.NodeID, r Refusal)
	// Unlisted is told likewise that the only machine with a member's key has to wait, because it has other addresses; nil: nobody is.
	Unlisted func(of model.NodeID)
	// Join takes a connection of a machine that wants to become a member, with the key that it will have, and closes it.
	Join func(key Fingerprint, conn net.Conn)
	// Network listens and dials; nil: TCP.
	Network Network
	// Cable gets each connection before anything is sent over it, and may refuse it; nil: nobody does. Tests cut cables so.
	Cable func(link model.Link, conn net.Conn) error
	Log   *slog.Logger
}

// Net is this member's end of all networks.
type Net struct {
	cfg         Config
	certificate tls.Certificate
	opened      time.Time
	ctx         context.Context
	cancel      context.CancelCauseFunc
	group       sync.WaitGroup
	polling     atomic.Bool // a reader is busy-polling

	mu      sync.Mutex
	members map[model.NodeID]Member
	peers   map[model.NodeID]*peer
	senders map[route]*sender
}

// route is one way to one member.
type route struct {
	to   model.NodeID
	link model.Link
	data bool // for messages that carry data
	// background is set with data for the messages of resyncs and repairs.
	background bool
}

// withData returns the route, and those for data that depend on it.
func (r route) withData() []route {
	return []route{r, {to: r.to, link: r.link, data: true}, {to: r.to, link: r.link, data: true, background: true}}
}

// protocols returns the versions that a sender offers.
func (r route) protocols() []string {
	if r.data {
		return []string{protocolSealed, protocolData}
	}
	return []string{protocolMessages}
}

// Open listens on this member's addresses and begins to connect to the others. An address that the machine lacks is taken when it appears.
func Open(cfg Config) (*Net, error) {
	if cfg.Network == nil {
		cfg.Network = tcp{cfg.Silence}
	}
	cfg.RenewAfter = cmp.Or(cfg.RenewAfter, RenewAfter)
	n := &Net{cfg: cfg, opened: time.Now(), members: map[model.NodeID]Member{}, peers: map[model.NodeID]*peer{}, senders: map[route]*sender{}}
	var err error
	if n.certificate, err = certificate(cfg.Key, machineURI(cfg.Boot, cfg.Members[cfg.Self].Addresses)); err != nil {
		return nil, err
	}
	n.ctx, n.cancel = context.WithCancelCause(context.Background())
	for link, address := range cfg.Members[cfg.Self].Addresses {
		if address == "" {
			continue
		}
		err := n.listen(model.Link(link), address)
		if errors.Is(err, unix.EADDRNOTAVAIL) {
			cfg.Log.Warn("this machine lacks the address of a link, which is used once that appears", "link", model.Link(link), "address", address)
			n.group.Go(func() { n.listenLater(model.Link(link), address) })
		} else if err != nil {
			return nil, errors.Join(err, n.Close())
		}
	}
	for id, m := range cfg.Members {
		n.Know(id, m)
	}
	return n, nil
}

// Known returns what is known of a member, also of one that has left the pool since this Net was opened.
func (n *Net) Known(id model.NodeID) (m Member, known bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	m = n.members[id]
	return m, m.Key != ""
}

// Close ends all connections, and waits for the Net's goroutines and for the calls of Config's functions.
func (n *Net) Close() error {
	n.cancel(net.ErrClosed)
	n.mu.Lock()
	for _, p := range n.peers {
		p.disconnect(nil)
	}
	n.mu.Unlock()
	n.group.Wait()
	return nil
}

// listen takes connections of other members on one network.
func (n *Net) listen(link model.Link, address string) error {
	l, err := n.cfg.Network.Listen(n.ctx, address)
	if errors.Is(err, unix.EADDRINUSE) {
		return fmt.Errorf("another program uses %s, which this member must listen on: stop it (ss -ltnp shows it): %w", address, err)
	}
	if err != nil {
		return fmt.Errorf("listen for other members on %v: %w", link, err)
	}
	n.group.Go(func() {
		<-n.ctx.Done()
		_ = l.Close() // it has nothing to lose
	})
	n.group.Go(func() {
		for {
			conn, err := l.Accept()
			if errors.Is(err, net.ErrClosed) {
				return
			}
			if err != nil { // out of descriptors, for example
				n.pause(n.cfg.Silence / 4)
				continue
			}
			if n.plug(link, conn) == nil {
				n.group.Go(func() { n.accept(link, conn) })
			}
		}
	})
	return nil
}

// listenLater tries to listen until that succeeds, or the Net is closed.
func (n *Net) listenLater(link model.Link, address string) {
	for n.pause(time.Second); n.ctx.Err() == nil; n.pause(time.Second) {
		if n.listen(link, address) == nil {
			n.cfg.Log.Info("the address of a link has appeared", "link", link, "address", address)
			return
		}
	}
}

// plug connects a cable, if there are any.
func (n *Net) plug(link model.Link, conn net.Conn) error {
	if n.cfg.Cable == nil {
		return nil
	}
	err := n.cfg.Cable(link, conn)
	if err != nil {
		_ = conn.Close()
	}
	return err
}

// pause waits, unless the Net is closed before.
func (n *Net) pause(d time.Duration) {
	select {
	case <-time.After(d):
	case <-n.ctx.Done():
	}
}

// accept finds out who connects and what for.
func (n *Net) accept(link model.Link, raw net.Conn) {
	conn := tls.Server(&wire{Conn: nonblock.Wrap(raw)}, n.security(model.NoNode, accepted...))
	end := context.AfterFunc(n.ctx, func() { _ = raw.Close() })
	defer end()
	ctx, cancel := context.WithTimeout(n.ctx, n.cfg.Silence)
	defer cancel()
	if err := conn.HandshakeContext(ctx); err != nil {
		if errors.Is(err, ErrStranger) {
			n.cfg.Stranger(link, model.NoNode, raw.RemoteAddr().String(), err)
		} else {
			n.cfg.Log.Info("refused a connection", "from", raw.RemoteAddr(), "network", link, "reason", err)
		}
		_ = conn.Close()
		return
	}
	if conn.ConnectionState().NegotiatedProtocol == protocolJoin {
		if key, err := keyOf(conn.ConnectionState()); err == nil {
			n.cfg.Join(key, conn)
		}
		return
	}
	from, err := n.member(conn.ConnectionState())
	if err == nil {
		err = n.admit(from, conn)
	}
	if err != nil {
		n.refuse(from, conn, err)
		return
	}
	switch conn.ConnectionState().NegotiatedProtocol {
	case protocolStream:
		n.cfg.Stream(from, conn)
	case protocolRecovery:
		if n.cfg.Recovery == nil {
			_ = stream{conn}.Close()
			return
		}
		n.cfg.Recovery(link, from, stream{conn})
	case protocolQuestion:
		n.cfg.Question(from, conn)
	case protocolSealed, protocolData:
		if w := below(conn); n.cfg.Poll > 0 && w.socket() != nil {
			w.source = &poller{socket: w.socket(), most: n.cfg.Poll, turn: &n.polling}
		}
		fallthrough
	default:
		n.receive(link, from, conn)
	}
}

// Dial opens a stream to a member. A caller that can resume should dial again after RenewAfter bytes.
func (n *Net) Dial(ctx context.Context, to model.NodeID, link model.Link) (net.Conn, error) {
	return n.dialStream(ctx, to, link, protocolStream)
}

// DialRecovery opens a stream to the member that has a recovery copy. It breaks after RenewAfter bytes, and the caller resumes on
// a new one as after any other break.
func (n *Net) DialRecovery(ctx context.Context, to model.NodeID, link model.Link) (net.Conn, error) {
	return n.dialStream(ctx, to, link, protocolRecovery)
}

func (n *Net) dialStream(ctx context.Context, to model.NodeID, link model.Link, protocol string) (net.Conn, error) {
	n.mu.Lock()
	address := n.addresses(to)[link]
	n.mu.Unlock()
	if address == "" {
		return nil, fmt.Errorf("member %d has no address on %v", to, link)
	}
	conn, err := n.dial(ctx, route{to: to, link: link}, address, protocol)
	if err != nil {
		return nil, err
	}
	if w := below(conn); protocol == protocolRecovery {
		w.onWorn(n.cfg.RenewAfter, func() { _ = w.Conn.Close() })
	}
	return stream{conn}, nil
}

// dial connects from this member's own address on the network, so that the traffic takes that network.
func (n *Net) dial(ctx context.Context, r route, address string, protocols ...string) (*tls.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, n.cfg.Silence)
	defer cancel()
	defer context.AfterFunc(n.ctx, cancel)()
	from := n.cfg.Members[n.cfg.Self].Addresses[r.link]
	if from == "" {
		return nil, fmt.Errorf("this member has no address on %v", r.link)
	}
	raw, err := n.cfg.Network.Dial(ctx, from, address)
	if err == nil {
		err = n.plug(r.link, raw)
	}
	if err != nil {
		return nil, err
	}
	conn := tls.Client(&wire{Conn: nonblock.Wrap(raw)}, n.security(r.to, protocols...))
	if err = conn.HandshakeContext(ctx); err == nil {
		err = n.admit(r.to, conn)
	}
	if err != nil {
		return nil, errors.Join(err, raw.Close())
	}
	return conn, nil
}
