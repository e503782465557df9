package link

import (
	"crypto/tls"
	"errors"
	"fmt"

	"holdfast/engine/model"
	"holdfast/xen/turns"
)

// receiver takes the messages of one connection.
type receiver struct {
	n    *Net
	link model.Link
	from model.NodeID
	in   coding
	came func() // is told of each message before anybody else; nil: nobody is

	reader turns.Reader
	over   chan struct{} // closed when nothing comes any more
}

// receive serves a connection that another member has made.
func (n *Net) receive(link model.Link, from model.NodeID, conn *tls.Conn) {
	defer below(conn).Close() // without a farewell, which would have to wait for what is being written
	in, err := n.coding(conn, true)
	if err != nil {
		return // the other end connects anew
	}
	n.mu.Lock()
	s := n.senders[route{to: from, link: link}]
	n.mu.Unlock()
	var came func()
	switch protocol := conn.ConnectionState().NegotiatedProtocol; {
	case s == nil:
	case protocol == protocolBothWays && from < n.cfg.Self:
		back := newOutlet(in, conn)
		s.back.Store(back)
		defer s.back.CompareAndSwap(back, nil)
	case protocol == protocolAnswered:
		back := newOutlet(in, conn)
		came = func() { s.owed.Store(back) }
		defer s.owed.CompareAndSwap(back, nil)
	}
	n.take(link, from, in, came)
}

// take takes messages until none come any more.
func (n *Net) take(link model.Link, from model.NodeID, in coding, came func()) {
	r := &receiver{n: n, link: link, from: from, in: in, came: came, over: make(chan struct{})}
	defer n.cfg.Readers.Add(func() { r.reader.Relieve(func() { r.read(patience) }) })()
	go r.read(0)
	select {
	case <-r.over:
	case <-n.ctx.Done(): // the reader may be held up, and a daemon that ends does not wait for that
	}
}

// patience is how many messages do not count as alone after one has held up its reader.
const patience = 64

// read takes messages until there are no more, or somebody else reads.
func (r *receiver) read(together int) {
	for {
		m, ok := r.next()
		if !ok {
			close(r.over)
			return
		}
		if r.came != nil {
			r.came()
		}
		alone := together == 0 && r.in.quiet()
		if together = max(0, together-1); !alone {
			r.n.cfg.Message(r.link, m, false)
		} else if !r.reader.Do(func() { r.n.cfg.Message(r.link, m, true) }) {
			return
		}
	}
}

// next returns the next message; ok is false if there is none, or what comes is none.
func (r *receiver) next() (m *model.Message, ok bool) {
	m, err := r.in.next()
	if err == nil && (m.From != r.from || m.To != r.n.cfg.Self) {
		err = fmt.Errorf("%w: it is from member %d to member %d", ErrMessage, m.From, m.To)
	}
	if errors.Is(err, ErrMessage) {
		r.n.cfg.Log.Warn("a message cannot be read", "from", r.from, "reason", err)
	}
	if err != nil {
		return nil, false
	}
	switch m.Kind {
	case kindRefusal:
		r.n.refused(m)
		return nil, false
	case model.MsgHeartbeat:
		r.n.heartbeat(r.from)
	}
	return m, true
}
