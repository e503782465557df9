package inventory

import (
	"holdfast/engine/model"
	"holdfast/xen/pool/cluster"
)

// Readiness returns what this member could do if another one failed now. It checks nothing anew.
func (inv *Inventory) Readiness() *cluster.Readiness {
	n := inv.node
	return &cluster.Readiness{
		Voters: n.Voters(), CanVote: n.CanVote(), Broken: inv.Broken(n.Self()), Unbootable: inv.unbootable, Unchecked: inv.Unchecked(),
		Stale: inv.Stale(n.Self()), BrokenToDo: inv.BrokenToDo(n.Self()), Unprotected: inv.Unprotected(n.Self()), Discs: inv.discs[n.Self()],
		DegradedArrays: inv.degraded[n.Self()], Space: inv.space[n.Self()], Corrupt: inv.Corrupt(n.Self()), Verified: inv.Verified(n.Self()),
		KeptVersions: inv.KeptVersions(n.Self()), CorruptDigests: inv.CorruptDigests(),
	}
}

// NoteReadiness records what another member has reported between two refreshes.
func (inv *Inventory) NoteReadiness(id model.NodeID, r *cluster.Readiness) {
	inv.members[id].broken, inv.members[id].unbootable = r.Broken, r.Unbootable
	inv.members[id].stale, inv.members[id].brokenToDo = r.Stale, r.BrokenToDo
	inv.unprotected[id] = r.Unprotected
	inv.degraded[id] = r.DegradedArrays
	inv.discs[id] = r.Discs
	inv.space[id] = r.Space
	inv.keptVersions[id] = r.KeptVersions
	inv.members[id].verified = r.Verified
	inv.members[id].corrupt = r.Corrupt
}
