package engine

import (
	"fmt"
	"slices"

	"holdfast/engine/model"
	"holdfast/engine/pool"
)

// A host that has heard nobody since it started cannot know what became of the pool while it was away. Others may have
// been told to go on without it, and have acknowledged writes that its copies lack. Nor can one that was cut off before it had caught up.
//
// An operator who declares them dead says the truth, and may not know that either. So the host refuses the order as
// long as it would start a VM from such a copy. Who wants that orders a forced start of each of these VMs, which waits.
// Then he declares the others dead.

// mayBeOld reports whether the copy here counts as in sync only as far as an old log says. Where it was the only one, no other host could
// take the VM without an operator's word. But this host may have been restored from an image, and if another copy was given the newest
// branch of that, nothing would keep the later writes there from being overwritten.
func (n *Node) mayBeOld(t *vmEntry) bool {
	cfg := t.Config()
	// An unusable copy would prevent the override for all VMs, so MayBeRestored distrusts it instead.
	othersMayHaveMore := cfg.InSync.Len() > 1 || t.SharesBranch() && !t.CopyUnusable()
	return cfg.InSync.Has(n.cfg.ID) && othersMayHaveMore && !cfg.Shared && !t.HasInstance()
}

// lacksEntries reports whether another member is known to have had a longer log than this one.
func (n *Node) lacksEntries() bool {
	return slices.ContainsFunc(n.others, func(id model.NodeID) bool { return n.log.Known(id).Index > n.log.Position().Index })
}

// oldCopy returns why this host must not be told to decide alone: VMs would be started from copies that may be old, and nobody has
// ordered that.
func (n *Node) oldCopy() obstacle {
	why := "this host has reached no other member since it started"
	if !n.log.Probation() {
		if !n.lacksEntries() {
			return obstacle{}
		}
		why = "another member had entries of the pool's log that this host lacks"
	}
	t := n.firstOldCopy()
	if t == nil {
		return obstacle{}
	}
	return obstacle{Code: model.CodeOldCopy, Why: fmt.Sprintf("%s; its copy of VM %d may be older than what the others acknowledged since "+
		"generation %v, the newest that it knows; bring another member back, or, if what is missing may be lost, force the start of the VM from this copy and declare the other one dead while that waits", why, t.ID(), t.Config().Gen)}
}

// firstOldCopy returns the first VM whose copy here may be old, and whose start nobody has forced, or nil.
func (n *Node) firstOldCopy() *vmEntry {
	for _, t := range n.vms {
		if n.mayBeOld(t) && n.forcedStart(t.ID()) == nil {
			return t
		}
	}
	return nil
}

// OldCopyOf returns the VM that a refusal with model.CodeOldCopy is about, or 0.
func (n *Node) OldCopyOf() model.VMID {
	if t := n.firstOldCopy(); t != nil {
		return t.ID()
	}
	return 0
}

// forcedStart returns the waiting command to start a VM from the copy here, or nil.
func (n *Node) forcedStart(vm model.VMID) *logCommand {
	return find(n.logCommands, func(c *logCommand) bool {
		forcedHere := c.change.Kind == pool.KindStart && c.change.Override && c.change.Node == n.cfg.ID
		return forcedHere && c.change.VM == vm && !c.inFlight()
	})
}

// grantStarts answers the forced starts that follow from this host's deciding alone.
func (n *Node) grantStarts() {
	for _, t := range n.vms {
		if c := n.forcedStart(t.ID()); c != nil && n.mayBeOld(t) {
			n.logCommands.finish(n, c, none)
		}
	}
}
