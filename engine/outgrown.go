package engine

import "holdfast/engine/model"

// A member that meets a decision of the pool which it cannot read must not go on. It would apply what follows to
// another state than everybody else. It falls silent, so that the others take its VMs over, and lets nothing out. A
// newer version of it goes on from the same records.

// outgrow notes the first thing that could not be read.
func (n *Node) outgrow(why error) {
	if n.unreadableLog == nil {
		n.unreadableLog = why
	}
}

// fallSilent ends the part that this incarnation takes in the pool.
func (n *Node) fallSilent() {
	for _, t := range n.vms {
		if t.HasInstance() {
			n.out.Add(model.EffectHold, t.ID())
		}
	}
	kept := n.out.List[:0]
	for i := range n.out.List {
		// What is persisted stays true; what would be said or let go may not be.
		if e := &n.out.List[i]; e.Kind == model.EffectPersist || e.Kind == model.EffectHold || e.Kind == model.EffectNotify {
			kept = append(kept, *e)
		}
	}
	n.out.List = kept
	n.out.Notify(model.NoticeUnreadableLog, 0, n.cfg.ID).Detail = n.unreadableLog.Error()
	n.wakeAt = model.Never
}

// silent takes an event in an incarnation that takes no part any more.
func (n *Node) silent(ev *model.Event) {
	switch ev.Kind {
	case model.EventStart:
		n.incarnation = ev.ID
		n.fallSilent()
	case model.EventInstance:
		n.out.Add(model.EffectHold, ev.VM)
	case model.EventOperator:
		from := caller{id: ev.Command.ID, vm: ev.Command.VM, node: n.cfg.ID}
		n.answer(from, obstacle{Code: model.CodeOldMember, Why: "upgrade this member first: " + n.unreadableLog.Error()})
	}
}
