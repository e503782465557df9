package engine

import (
	"holdfast/engine/model"
	"holdfast/engine/pool"
)

// loss is what a node keeps about the loss of a host. With it the pool counts the loss once, also if the host led the
// log or nobody did.
//
// The leader counts a host that it begins to suspect, once nobody else hears it either. If the host led, or nobody does at that
// moment, every member that had heard the host owes the count. The first of them to lead asks for it, after it has
// applied what earlier leaders decided. If one of them had it counted, the log's number of faults differs from that of
// the host's last heartbeat, and nobody owes anything.
type loss struct {
	faults uint64 // counted against the host when it was heard last
	led    bool   // the log, when it fell silent
	owed   bool
	doubt  bool   // somebody else still heard it: then not the host is lost, but the line to it is bad
	before uint64 // the number that the log had counted before this loss
	asked  uint64 // term in which this node, as its leader, asked for it
}

func (l *loss) owe(doubt bool) { l.owed, l.doubt, l.before, l.asked = true, doubt, l.faults, 0 }

func hostPart(id model.NodeID) pool.Part {
	return pool.Part{Component: model.ComponentHost, Node: id}
}

// hostLost takes that a member fell silent.
func (n *Node) hostLost(p *peer) {
	switch lead := n.log.Leader(); {
	case !n.pool.Members().Hosts.Has(p.id):
	case p.loss.led:
		p.loss.owe(false) // its successor is new, and may not last
	case n.log.Leading() && n.vouched(p.id):
		p.loss.owe(true)
	case n.log.Leading():
		n.fault(hostPart(p.id))
	case p.incarnation == 0:
		// It was not there when this incarnation began: others have counted that, if it was to be counted.
	case lead == model.NoNode || lead == p.id || n.peers[lead].suspected:
		p.loss.owe(false)
	}
}

// countLosses has the log count the losses that nobody counted, because nobody led.
func (n *Node) countLosses() {
	if !n.log.CaughtUp() {
		return
	}
	for _, id := range n.others {
		l := &n.peers[id].loss
		if !l.owed || l.asked == n.log.Term() {
			continue // what was asked for in this term is in this leader's log
		}
		if l.doubt && n.vouched(id) {
			continue
		}
		part := hostPart(id)
		if n.pool.Health(part).Faults != l.before || !n.pool.Members().Hosts.Has(id) {
			l.owed = false
		} else if n.fault(part) {
			l.asked = n.log.Term()
		}
	}
}
