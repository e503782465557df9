package engine

import (
	"slices"

	"holdfast/engine/model"
	"holdfast/engine/planted"
	"holdfast/engine/pool"
)

// strikes is the number of faults, each soon after the one before, that take a component out of service.
const strikes = 5

// troubled remembers when the log counted the last faults against a component. The leader acts on it. Every member
// keeps it, by its own clock, so that the rule survives a change of the leader.
type troubled struct {
	of    pool.Part
	times [strikes]model.Time // newest last
	n     int
}

// about returns a command of this node about a part.
func (n *Node) about(kind pool.Kind, part pool.Part) pool.Change {
	return pool.Change{Kind: kind, By: n.cfg.ID, Incarnation: n.incarnation, Node: part.Node, VM: part.VM, Component: part.Component}
}

// ruleOf returns the rule for a part, with the mean time between failures that holds for it; 0: none does.
func (n *Node) ruleOf(part pool.Part) model.Repair {
	rule := n.pool.Health(part).Rule
	if rule.Mode == model.RepairByMTBF && rule.MTBF == 0 {
		rule.MTBF = n.cfg.Timing.MTBF
	}
	return rule
}

// fault has the log count a fault. It is asked for once: one that is lost with a leader is not counted,
// which errs on the side of the component. The fault of one that is never to be put back takes it out of service, and is
// asked for until it is decided. It reports whether the log was asked, or has not to be.
func (n *Node) fault(part pool.Part) bool {
	change, rule := n.about(pool.KindFault, part), n.ruleOf(part)
	if rule == (model.Repair{}) || planted.On(planted.FaultsUncounted) {
		return true
	}
	if rule.Mode == model.RepairNever {
		if _, reported := n.retiring(part); n.member() && !reported {
			n.submit(&logCommand{operation: n.newOperation(caller{internal: true}, model.Never), change: change})
		}
		return true
	}
	return n.decidable() && n.propose(&change)
}

// outOfService reports whether a part is out of service, or will be as soon as the log has agreed.
func (n *Node) outOfService(part pool.Part) bool {
	asked, _ := n.retiring(part)
	return n.pool.Retired(part) || asked
}

// retiring reports whether this node asks the log to count a fault that takes a part out of service. It also reports
// whether the node was told of no clear since.
func (n *Node) retiring(part pool.Part) (asked, uncleared bool) {
	for i := range n.logCommands {
		switch change := &n.logCommands[i].change; {
		case change.Kind == pool.KindClear:
			uncleared = false
		case change.Kind == pool.KindFault && change.Part() == part:
			asked, uncleared = true, true
		}
	}
	return asked, uncleared
}

// dropFaults drops the queued faults of a part that is out of service already. Otherwise they could take it out again after an operator
// has cleared it. Faults that are queued behind a clear are new, and stay.
func (n *Node) dropFaults(part pool.Part) {
	if !n.pool.Retired(part) {
		return
	}
	cleared := false
	n.logCommands = slices.DeleteFunc(n.logCommands, func(c *logCommand) bool {
		cleared = cleared || c.change.Kind == pool.KindClear
		return !cleared && c.change.Kind == pool.KindFault && c.change.Part() == part
	})
}

// heardAgain withdraws an undecided fault that would take a host out of service, because this member may be the only one that lost it.
func (n *Node) heardAgain(id model.NodeID) {
	if n.ruleOf(hostPart(id)).Mode == model.RepairNever {
		n.peers[id].loss.owed = false
	}
	n.logCommands = slices.DeleteFunc(n.logCommands, func(c *logCommand) bool { return c.change.Kind == pool.KindFault && c.change.Part() == hostPart(id) })
}

// faulted takes that the log counted a fault. What an earlier incarnation counted is learnt again at
// the beginning of this one, at no known time, and does not count.
func (n *Node) faulted(change *pool.Change) {
	part := change.Part()
	if change.By == n.cfg.ID && change.Incarnation == n.incarnation { // a new incarnation applies the old ones again
		n.out.Notify(model.NoticeFaultCounted, part.VM, part.Node).Detail = part.Component.String()
	}
	if n.now < n.graceUntil {
		return
	}
	t := n.trouble(part)
	if t.n > 0 && t.times[t.n-1] == n.now {
		return // several at once are one for the rule: they were learnt late
	}
	if t.n == strikes {
		copy(t.times[:], t.times[1:])
		t.n--
	}
	t.times[t.n] = n.now
	t.n++
	if n.tooOften(t) && n.log.Leading() && !n.pool.Retired(part) {
		out := n.about(pool.KindRetire, part)
		out.Expect = model.Gen(n.pool.Health(part).Faults)
		n.propose(&out)
	}
}

// tooOften reports whether a component has failed as often as takes it out of service. Fewer faults that are counted than are remembered
// here were cleared, and this member had that from a snapshot.
func (n *Node) tooOften(t *troubled) bool {
	soon := n.now.Sub(t.times[0]) < (strikes-1)*n.ruleOf(t.of).MTBF
	return t.n == strikes && n.pool.Health(t.of).Faults >= strikes && soon && !planted.On(planted.StrikesForgotten)
}

// trouble returns what is remembered of a component.
func (n *Node) trouble(part pool.Part) *troubled {
	for i := range n.troubles {
		if n.troubles[i].of == part {
			return &n.troubles[i]
		}
	}
	n.troubles = append(n.troubles, troubled{of: part})
	return &n.troubles[len(n.troubles)-1]
}

// serviced takes that the log took a component out of service, or that an operator cleared it.
func (n *Node) serviced(change *pool.Change) {
	kind := model.NoticeRetired
	if change.Kind == pool.KindClear {
		kind = model.NoticeCleared
		n.troubles = slices.DeleteFunc(n.troubles, func(t troubled) bool { return change.Component == 0 || t.of == change.Part() })
	}
	n.touchAll()
	for _, t := range n.vms {
		if change.Kind == pool.KindClear && change.Component == 0 {
			t.ClearFailures()
		}
		if !t.HasInstance() {
			t.TellSoon() // whoever waited for this home's word need not wait for the next one
		}
	}
	if change.By != n.cfg.ID || change.Incarnation != n.incarnation { // an earlier incarnation has told it, and it may be over by now
		return
	}
	notice := n.out.Notify(kind, change.VM, change.Node)
	if change.Component != 0 {
		notice.Detail = change.Component.String()
	}
}

// nicUsable reports whether this host's guest network works and is in service.
func (n *Node) nicUsable() bool {
	return n.nic && !n.outOfService(pool.Part{Component: model.ComponentNIC, Node: n.cfg.ID})
}
