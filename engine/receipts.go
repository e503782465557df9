package engine

import (
	"slices"
	"time"

	"holdfast/engine/model"
)

// receipt records a command that another member has forwarded to this one, so that a duplicate is answered but not carried out again.
type receipt struct {
	sender      model.NodeID
	incarnation uint64 // of the sender
	number      uint64 // within that incarnation
	answered    bool
	outcome     obstacle
}

// maxReceipts is the number of receipts beyond which answered ones are dropped.
const maxReceipts = 64

// wrongHost is the answer of a host that is no longer a command's destination, or does not know yet that it is. Senders of all releases
// compare the whole value, so its text is part of the protocol.
var wrongHost = obstacle{Code: model.CodeNotHere, Why: "the VM is moving to another host; try again"}

// receiveCommand handles a MsgCommand.
func (n *Node) receiveCommand(m *model.Message) {
	r := find(n.receipts, func(r *receipt) bool { return r.sender == m.From && r.incarnation == m.Incarnation && r.number == m.ID })
	sender, t := &n.peers[m.From], n.vm(m.VM)
	stale := m.ID <= sender.settled || m.Session == 0 // its receipt was dropped, or it has no time left
	switch {
	case uint64(m.Seq) != n.incarnation: // an earlier incarnation may have carried it out, and its receipts are gone
	case r == nil && stale:
	case r == nil:
		n.acceptForwarded(m)
	case r.answered:
		n.sendAnswer(r)
	case t != nil && t.MoveBegun():
		// A move can outlast its deadline. This report of progress keeps the sender waiting.
		n.sendAnswer(r).Flags = model.FlagOn
	}
}

// acceptForwarded starts a command that arrives for the first time. It is never forwarded again, so it cannot travel in a circle.
func (n *Node) acceptForwarded(m *model.Message) {
	from := caller{remote: &receipt{sender: m.From, incarnation: m.Incarnation, number: m.ID}}
	n.receipts = append(n.receipts, from.remote)
	n.trimReceipts()
	o := model.Command{
		Kind: model.CommandKind(m.Count), VM: m.VM, Node: m.Subject, Homes: m.Hears, Level: model.Level(m.Epoch), Expect: m.Gen,
		Move: model.Move(m.Links),
	}
	if to, _ := n.destination(&o); to != n.cfg.ID {
		n.answer(from, wrongHost)
		return
	}
	n.carryOut(&o, from, n.now.Add(time.Duration(m.Session)*time.Millisecond))
}

// trimReceipts drops the oldest answered receipts. It keeps each sender's highest dropped number, to recognize their duplicates.
func (n *Node) trimReceipts() {
	for i := 0; len(n.receipts) > maxReceipts && i < len(n.receipts); i++ {
		if r := n.receipts[i]; r.answered {
			sender := &n.peers[r.sender]
			sender.settled = max(sender.settled, r.number)
			n.receipts = slices.Delete(n.receipts, i, i+1)
			i--
		}
	}
}

// sendAnswer encodes a receipt's outcome as model.MsgAnswer describes.
func (n *Node) sendAnswer(r *receipt) *model.Message {
	m := n.out.Send(model.MsgAnswer, r.sender, 0)
	m.ID, m.Seq, m.Count = r.number, model.Seq(r.incarnation), uint32(r.outcome.Code)
	if r.outcome.Why != "" {
		m.Data = []byte(r.outcome.Why)
	}
	return m
}
