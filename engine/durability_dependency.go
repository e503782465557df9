package engine

import (
	"holdfast/engine/model"
	"holdfast/engine/pool"
)

// durabilityDependency is what effects rely on: the records of this life which hold the decisions of the log that led to them. A decision
// may count this member's own entry, and the next life has to know it as soon as it had a consequence.
//
// A decision about one VM has consequences for that VM alone, and an override for every VM. No VM waits for any other
// decision. Such are a fault that was counted, and a host that is to be left or is in use again. The rules about VMs
// rest on their configurations alone.
//
// Such a decision may have a VM give up a host, try one, or ask the log for another configuration. The VM might do so
// without it as well, and a question waits for the newest decision. If this life takes the decision with it, the VM
// acted for a reason that is void, and nothing else is wrong. People and other members hear of a decision only when it
// is durable.
//
// What a VM does between decisions relies on nothing new, so it does not wait for the system disk.
type durabilityDependency struct {
	newest uint64 // of any decision
	all    uint64 // of one that is about every VM
	lease  uint64 // of a renewal of this host's lease
}

// unnumbered stands for the number of a record that is not known before the log is drained.
const unnumbered = ^uint64(0)

// dependOn notes that what follows for those whom cmd is about relies on the record of that decision.
func (n *Node) dependOn(change *pool.Change) {
	n.dependency.newest = unnumbered
	switch t := n.vm(change.VM); {
	case change.Kind == pool.KindRenew:
		n.dependency.lease = unnumbered
	case change.Kind == pool.KindOverride:
		n.dependency.all = unnumbered
	case t != nil:
		t.decided = unnumbered
	}
}

// settleReliance puts in the number of the record that holds what was decided since the last call.
func (n *Node) settleReliance() {
	if n.dependency.newest != unnumbered {
		return
	}
	record, _ := n.log.Records()
	for _, number := range []*uint64{&n.dependency.newest, &n.dependency.all, &n.dependency.lease} {
		if *number == unnumbered {
			*number = record
		}
	}
	for _, t := range n.vms {
		if t.decided == unnumbered {
			t.decided = record
		}
	}
}

// DependsOn returns the number of the record on which the effects of the VM rely at present; 0: none of this life.
func (n *Node) DependsOn(vm model.VMID) uint64 {
	t := n.vm(vm)
	switch {
	case t == nil:
		return n.dependency.newest
	case t.Config().Shared:
		return max(t.decided, n.dependency.all, n.dependency.lease)
	default:
		return max(t.decided, n.dependency.all)
	}
}

// dependencyOf returns what an effect of this node relies on, besides what the log said of it.
func (n *Node) dependencyOf(e *model.Effect) uint64 {
	switch {
	case e.Kind == model.EffectWake || e.Kind == model.EffectPersist:
		return 0
	case e.Kind == model.EffectSend && e.Message.Kind == model.MsgHeartbeat:
		return 0 // it says what is durable, and what is heard
	case e.Kind == model.EffectSend && e.Message.Kind == model.MsgControl:
		// A proposal may take it for granted that what came before it was done. The rest would not have to wait, but
		// shares the sync then, and a slow disk does fewer of them.
		return n.dependency.newest
	case e.Kind == model.EffectWatchdogNext || e.Kind == model.EffectWatchdogKeep || e.Kind == model.EffectWatchdogOff:
		return max(n.dependency.all, n.dependency.lease)
	case e.VM == 0:
		return n.dependency.newest // what people and other members are told of commands, of members and of faults
	default:
		return n.DependsOn(e.VM)
	}
}
