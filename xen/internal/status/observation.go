package status

import (
	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/internal/redundancy"
)

// Observation is a cached status, with the facts that a status has only as text.
type Observation struct {
	*v1.StatusResponse
	Unreachable []string        // the members that neither this one hears, nor any member that it hears
	Maintenance []string        // the hosts in maintenance, reachable or not
	NoNetwork   []string        // the hosts whose guest network is down
	Unbootable  map[string]bool // the VMs that their other host could not boot
	Resyncing   map[string]bool // the VMs with one copy whose resync nothing is known to hinder
}

// Observe returns the state of the pool as this member knows it now. The caller keeps the evidence recent with Gather.
func (r *Reporter) Observe() Observation {
	w := r.view()
	o := Observation{
		StatusResponse: w.status(), Resyncing: w.resyncing, Unbootable: map[string]bool{},
		Unreachable: r.node.MemberNames(w.members.All() &^ w.reached), Maintenance: r.node.MemberNames(w.members.Maintenance),
		NoNetwork: r.node.MemberNames(w.guestNetworkDown()),
	}
	for i, v := range o.Vms {
		if redundancy.HasBothDisks(v.State) && w.facts.VMs[i].Unbootable {
			o.Unbootable[v.Name] = true
		}
	}
	return o
}
