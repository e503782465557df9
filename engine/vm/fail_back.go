package vm

import (
	"holdfast/engine/pool"
)

// dismissPartner takes the second home of a VM that is about to fail back out of the in-sync set, and reports whether that is done.
// It would take over as soon as the instance ends, and at level ft from a checkpoint that is older than the last recovery point.
func (v *VM) dismissPartner() bool {
	switch p := &v.pairing; {
	case v.cfg.InSync.Has(v.partner.home):
		v.proposal.make(pool.Change{Kind: pool.KindDetach, Node: v.partner.home})
		return false
	case p.attachedIn == v.cfg.Gen:
		v.proposal.make(pool.Change{Kind: pool.KindBump}) // the attach may still be decided
		return false
	case p.session != 0:
		p.abandon()
	}
	return true
}

// replaceFormerHome moves the recovery copy of a VM that has failed over to its other former home, so that it can fail back
// although its former primary is gone. Both hosts must have been as they are for RehomeAfter: those of a site return one by one.
func (v *VM) replaceFormerHome() {
	if v.cfg.Former.Empty() || v.proposal.repeated {
		return
	}
	other, members := v.cfg.Former.Other(v.cfg.Recovery), v.node.Members()
	lost, spare := v.node.Peer(v.cfg.Recovery), v.node.Peer(other)
	if !lost.Silent || !spare.Answers() || (members.Leaving | members.Maintenance).Has(other) {
		return
	}
	if v.Rebooting.Has(v.cfg.Recovery) {
		return
	}
	if due := max(lost.Since, spare.Since).Add(v.Timing.RehomeAfter); v.now() < due {
		v.lookAgain(due)
	} else {
		v.proposal.make(pool.Change{Kind: pool.KindAddRecovery, Node: other, TargetMS: v.cfg.TargetMS, Relaxed: true})
	}
}
