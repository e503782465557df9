package link

import (
	"crypto/tls"
	"errors"
	"fmt"

	"holdfast/engine/model"
)

// receive serves a connection that another member has dialled.
func (n *Net) receive(link model.Link, from model.NodeID, conn *tls.Conn) {
	defer below(conn).Close() // without TLS's close_notify, which would wait behind a blocked write
	// The dialling end replaces a worn connection before this. Release efa71654 does not, but dials again and repeats what was lost.
	below(conn).onWorn(n.cfg.RenewAfter*7/4, func() { _ = below(conn).Conn.Close() })
	in, err := n.coding(conn, true)
	if err != nil {
		return // the peer dials again
	}
	n.mu.Lock()
	s := n.senders[route{to: from, link: link}]
	n.mu.Unlock()
	if s != nil && from < n.cfg.Self && conn.ConnectionState().NegotiatedProtocol == protocolMessages {
		below(conn).prioritize()
		back := newOutlet(in, conn)
		s.back.Store(back)
		defer s.back.CompareAndSwap(back, nil)
	}
	n.take(link, from, in)
}

// take delivers messages until the connection ends or carries something else.
func (n *Net) take(link model.Link, from model.NodeID, in coding) {
	for {
		m, err := in.next()
		if err == nil && (m.From != from || m.To != n.cfg.Self) {
			err = fmt.Errorf("%w: it is from member %d to member %d", ErrMessage, m.From, m.To)
		}
		if errors.Is(err, ErrMessage) {
			n.cfg.Log.Warn("a message cannot be read", "from", from, "reason", err)
		}
		if isAlert(err) {
			n.setRefusing(from, link)
		}
		if err != nil {
			return
		}
		switch m.Kind {
		case kindRefusal:
			n.setRefusing(from, link)
			n.refused(m)
			return
		case model.MsgHeartbeat:
			n.heartbeat(from, link)
		}
		n.cfg.Message(link, m, in.drained())
	}
}
