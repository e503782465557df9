package link

import (
	"crypto/tls"
	"errors"
	"net"
	"slices"
	"time"

	"holdfast/engine/model"
	"holdfast/engine/runner"
)

// peer is what a Net keeps about another member's key. Net.mu guards it.
type peer struct {
	revoked  bool
	identity *runner.Identity
	// announced are the addresses that the member's machine says it has. They take precedence over the listed ones,
	// because a member that moved cannot update the pool's log before it is reached. Zero: it has announced none.
	announced [model.NumLinks]string
	// connections are the open ones, oldest first, so that they are always closed in the same order.
	connections []peerConnection
	// refusing are the links on which it has refused this machine, or a stranger has answered, since its last heartbeat there.
	refusing [model.NumLinks]bool
}

// peerConnection is a connection, with the machine at its other end.
type peerConnection struct {
	wire    *wire
	machine runner.Machine
}

// errContested is the reason to hang up on a machine while it is undecided whether that is the member.
var errContested = errors.New("another machine with its key may still be alive")

// errUnlisted is the same before any machine was admitted for the member. That lasts for Config.Takeover at most.
var errUnlisted = errors.New("its addresses are not those in the pool's log")

// errUnnamed is the reason to hang up on a machine that could be a clone, because nothing tells it from another one with its key.
var errUnnamed = errors.New("its certificate does not name its machine")

// now is the clock of runner.Identity.
func (n *Net) now() model.Time { return model.Time(time.Since(n.opened)) }

// Know makes a member known, or replaces what was known of it. Connections under another key are closed.
func (n *Net) Know(id model.NodeID, m Member) {
	n.mu.Lock()
	defer n.mu.Unlock()
	old := n.members[id]
	n.members[id] = m
	if id == n.cfg.Self {
		return
	}
	p := n.peers[id]
	if p != nil && old.Key != m.Key {
		p.disconnect(nil)
		p = nil
	}
	if p == nil {
		p = &peer{identity: runner.NewIdentity(n.now(), n.cfg.Takeover)}
		n.peers[id] = p
	}
	if p.revoked = false; old.Addresses != m.Addresses {
		p.announced = [model.NumLinks]string{} // the log may be newer; if not, the next heartbeat brings them back
	}
	n.connect(id)
}

// Revoke closes all connections with a member that has left, and refuses its key until Know is called for it.
func (n *Net) Revoke(id model.NodeID) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if p := n.peers[id]; p != nil && !p.revoked {
		p.revoked = true
		p.disconnect(nil)
		n.connect(id)
	}
}

// addresses returns where to dial a member. One that is known without any address is not dialled. Its caller holds mu.
func (n *Net) addresses(id model.NodeID) (none [model.NumLinks]string) {
	switch p := n.peers[id]; {
	case p == nil || p.revoked || n.members[id].Addresses == none:
		return none
	case p.announced != none:
		return p.announced
	}
	return n.members[id].Addresses
}

// connect makes the senders to a member match its addresses. Its caller holds mu.
func (n *Net) connect(id model.NodeID) {
	for link, address := range n.addresses(id) {
		r := route{to: id, link: model.Link(link)}
		if old := n.senders[r]; old != nil && old.address == address {
			continue
		}
		for _, r := range r.withData() {
			if s := n.senders[r]; s != nil {
				s.stop()
				delete(n.senders, r)
			}
		}
		if own := n.cfg.Members[n.cfg.Self].Addresses[link]; address != "" && own != "" && n.ctx.Err() == nil {
			n.senders[r] = n.newSender(r, address)
		}
	}
}

// disconnect closes the connections with all machines but one; nil: with all.
func (p *peer) disconnect(keep *runner.Machine) {
	var kept []peerConnection
	for _, c := range p.connections {
		if keep != nil && c.machine == *keep {
			kept = append(kept, c)
		} else {
			_ = c.wire.Conn.Close() // wire.Close would wait for Net.mu
		}
	}
	p.connections = kept
}

// admit decides after a handshake whether the other end is the member whose key it has, and if so tracks the connection
// until it is closed. The error is a *Refusal if the other end is to be told.
func (n *Net) admit(id model.NodeID, conn *tls.Conn) error {
	certificate := conn.ConnectionState().PeerCertificates[0] // the handshake has checked that there is one
	key, err := keyOf(conn.ConnectionState())
	machine, named := machineOf(certificate)
	n.mu.Lock()
	defer n.mu.Unlock()
	p := n.peers[id]
	switch {
	case n.ctx.Err() != nil:
		return net.ErrClosed // Close would miss this connection
	case err != nil || p == nil || n.members[id].Key != key:
		return ErrStranger // it has this member's own key, or was replaced a moment ago
	case p.revoked:
		return &Refusal{Reason: Departed}
	case !named:
		return errUnnamed
	}
	switch p.identity.Claim(n.now(), machine, n.members[id].Addresses) {
	case runner.Wait:
		if _, held := p.identity.Holder(); !held {
			return errUnlisted
		}
		return errContested
	case runner.Refuse:
		holder, _ := p.identity.Holder()
		return &Refusal{Reason: Clone, Member: hostOf(holder), Refused: hostOf(machine)}
	}
	p.announced = machine.Addresses
	p.disconnect(&machine)
	n.connect(id)
	w := below(conn)
	p.connections = append(p.connections, peerConnection{w, machine})
	w.onClose(func() {
		n.mu.Lock()
		defer n.mu.Unlock()
		p.connections = slices.DeleteFunc(p.connections, func(c peerConnection) bool { return c.wire == w })
	})
	return nil
}

// heartbeat notes that the machine which was admitted for a member is alive. No other one has a connection.
func (n *Net) heartbeat(from model.NodeID, link model.Link) {
	n.mu.Lock()
	defer n.mu.Unlock()
	p := n.peers[from]
	p.refusing[link] = false
	holder, held := p.identity.Holder()
	if !held {
		return
	}
	p.identity.Claim(n.now(), holder, n.members[from].Addresses)
	if p.announced != holder.Addresses {
		p.announced = holder.Addresses
		n.connect(from)
	}
}
