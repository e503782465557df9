package engine

import "holdfast/engine/model"

func (n *Node) receive(ev *model.Event) {
	m := &ev.Message
	p := &n.peers[m.From&model.MaxNode]
	if p.id == model.NoNode && m.Kind == model.MsgHeartbeat && m.From != n.cfg.ID {
		n.mention(model.Nodes(m.From)) // somebody who takes this node for a peer
	}
	if p.id != model.NoNode && m.Incarnation >= p.incarnation && m.Version != 0 {
		p.protocol = m.Version
	}
	if !n.inIncarnation(p, m.Incarnation) {
		return
	}
	switch m.Kind {
	case model.MsgHeartbeat:
		n.heard(p, ev.Link, m)
	case model.MsgControl:
		n.receiveControl(m)
	case model.MsgCommand:
		n.receiveCommand(m)
	case model.MsgAnswer:
		n.receiveAnswer(m)
	default:
		if t := n.vm(m.VM); t != nil && !n.cfg.Passive {
			if carriesDiskData(m.Kind) && m.From == t.Config().Primary {
				n.beforeWrite(t)
			}
			n.happened(t, t.Receive(m))
		}
	}
}

// carriesDiskData reports whether a message from a VM's primary is written to the receiver's copy.
func carriesDiskData(kind model.MessageKind) bool {
	return kind == model.MsgWrite || kind == model.MsgCopy || kind == model.MsgShipWrite || kind == model.MsgShipExtent
}

// inIncarnation notes in which incarnation a member is; false: it is nobody we know, it is refused, or the incarnation is over.
func (n *Node) inIncarnation(p *peer, incarnation uint64) bool {
	if p.id == model.NoNode || p.outdated() || incarnation < p.incarnation {
		return false
	}
	if incarnation > p.incarnation {
		if p.incarnation != 0 {
			n.log.Suspect(n.now, p.id) // what it led or promised in its earlier incarnation is over
			n.logBusy = true
		}
		p.incarnation, p.beat, p.eager, p.leaving = incarnation, 0, eagerBeats, false
		p.settled, p.silent = 0, false
		for l := range p.links {
			p.links[l].number = 0
		}
		n.touchAll()
	}
	return true
}

// outdated reports whether a member was last heard to run a release before the previous one. Its messages are dropped, so that it counts
// as failed, which is safe. This release no longer knows what such a member cannot do.
func (p *peer) outdated() bool { return p.protocol < model.OldestProtocol }

// receiveControl takes a message of the control log, perhaps one that the sender passes on.
func (n *Node) receiveControl(m *model.Message) {
	if author := m.Subject; author != model.NoNode && author != n.cfg.ID &&
		!n.inIncarnation(&n.peers[author&model.MaxNode], m.ID) {
		return
	}
	n.drain() // one message between two drains, so that what it answers to is settled
	if err := n.log.Receive(n.now, m.From, m.Incarnation, m.Data); err != nil {
		n.out.Notify(model.NoticeRefused, 0, m.From).Detail = err.Error()
	}
	n.logBusy = true
}
