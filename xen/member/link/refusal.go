package link

import (
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"time"

	"holdfast/engine/model"
)

// Reason is why a machine with a known key is refused.
type Reason string

// The reasons. Later versions may add some.
const (
	// Departed: the member has left the pool.
	Departed Reason = "departed"
	// Clone: another machine with the same key is alive, and is the member.
	Clone Reason = "clone"
)

// Refusal is what a refused machine is told before its connection is closed.
type Refusal struct {
	Reason Reason `json:"reason"`
	// Member and Refused are the IP addresses of the two machines, for a Clone.
	Member  string `json:"member,omitempty"`
	Refused string `json:"refused,omitempty"`
}

func (r *Refusal) Error() string { return fmt.Sprintf("link: refused as %s", r.Reason) }

// kindRefusal marks a message whose data is a Refusal in JSON. No message of the engine has that kind.
const kindRefusal model.MessageKind = 255

// refuse ends a connection that another machine made and admit did not accept.
func (n *Net) refuse(from model.NodeID, conn *tls.Conn, why error) {
	defer below(conn).Close()
	if errors.Is(why, errUnlisted) && n.cfg.Unlisted != nil {
		n.cfg.Unlisted(from)
	}
	var refusal *Refusal
	if !errors.As(why, &refusal) {
		return
	}
	if refusal.Reason == Clone && n.cfg.Clone != nil {
		n.cfg.Clone(from, *refusal)
	}
	if conn.ConnectionState().NegotiatedProtocol != protocolMessages {
		return // it does not read messages
	}
	text, err := json.Marshal(refusal)
	if err != nil || conn.SetDeadline(time.Now().Add(n.cfg.Silence)) != nil {
		return
	}
	out := newRecords(conn, largest)
	m := &model.Message{Kind: kindRefusal, From: n.cfg.Self, To: from, Data: text}
	if out.put(packet{fields: Encode(nil, m)}) == nil && out.flush() == nil {
		_, _ = io.Copy(io.Discard, conn) // until it hangs up: closing with unread data sends a reset, which may overtake the refusal
	}
}

// refused takes the message with which a member refuses this machine.
func (n *Net) refused(m *model.Message) {
	var refusal Refusal
	if json.Unmarshal(m.Data, &refusal) == nil && n.cfg.Refused != nil {
		n.cfg.Refused(m.From, refusal)
	}
}
