package events

import (
	"holdfast/engine/dr"
	"holdfast/engine/model"
	"holdfast/engine/pool"
)

// makesFirstCopy reports whether this host is sending a VM's disks to a recovery copy that has no point yet.
func (r *reporter) makesFirstCopy(vm model.VMID) bool {
	point, running := r.node.RecoveryPoint(vm)
	return running && point.State == dr.Copying && point.Point == 0
}

// reportRecovery reports what a decision means for a VM's recovery copy. Every member does, because one site may be unreachable.
func (r *reporter) reportRecovery(old, c *pool.Config) {
	n := r.node
	vm := n.VMName(c.VM)
	// A member may learn of several decisions at once, so c.Cause need not be the one that moved the VM.
	moved := old.Recovery != model.NoNode && c.Recovery != model.NoNode && (old.Former.Empty() != c.Former.Empty() || c.Primary == old.Recovery)
	back := c.Former.Empty() && c.Cause != pool.KindFailOver
	switch {
	case old.Gen == 0 || old.Recovery == c.Recovery:
	case c.Recovery == model.NoNode:
		r.cfg.Log.Say(recoveryRemoved, vm, n.MemberName(old.Recovery))
	case !moved:
		r.cfg.Log.Say(recoveryAdded, vm, n.MemberName(c.Recovery))
	// The host that carried out a fail-over or a fail-back has the engine's notice.
	case !back && c.Primary != n.Self():
		r.report(&model.Notice{Kind: model.NoticeFailedOver, VM: c.VM, Node: c.Primary})
	case back && old.Primary != n.Self():
		r.report(&model.Notice{Kind: model.NoticeFailedBack, VM: c.VM, Node: c.Primary})
	}
}
