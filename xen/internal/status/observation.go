package status

import v1 "holdfast/xen/api/holdfast/v1"

// Observation is a status for which no other member was asked, with the facts that a status has only as text.
type Observation struct {
	*v1.StatusResponse
	Unreachable []string        // the members that neither this one hears, nor any member that it hears
	Maintenance []string        // the hosts in maintenance, reachable or not
	Resyncing   map[string]bool // the VMs with one copy whose resync nothing is known to hinder
}

// Observe returns the state of the pool as this member knows it now.
func (r *Reporter) Observe() Observation {
	w := r.view()
	return Observation{w.status(), r.node.MemberNames(w.members.All() &^ w.reached), r.node.MemberNames(w.members.Maintenance), w.resyncing}
}
