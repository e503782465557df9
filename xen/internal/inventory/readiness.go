package inventory

import (
	"holdfast/engine/model"
	"holdfast/xen/internal/cluster"
)

// Readiness returns what this member could do if another one failed now. It checks nothing anew.
func (inv *Inventory) Readiness() *cluster.Readiness {
	n := inv.node
	return &cluster.Readiness{
		Voters: n.Voters(), CanVote: n.CanVote(), Broken: inv.Broken(n.Self()), Unbootable: inv.unbootable, Unchecked: inv.Unchecked(),
	}
}

// Unchecked reports whether this host has yet to find out, since its daemon started, which VMs it could boot.
func (inv *Inventory) Unchecked() bool { return inv.cfg.Hypervisor != nil && inv.unbootable == nil }

// NoteReadiness records what another member has reported between two refreshes.
func (inv *Inventory) NoteReadiness(id model.NodeID, r *cluster.Readiness) {
	inv.members[id].broken, inv.members[id].unbootable = r.Broken, r.Unbootable
}
