package status

import (
	"time"

	"holdfast/engine/pool"
	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/observe/redundancy"
)

// Observation is a cached status, with the facts that a status has only as text.
type Observation struct {
	*v1.StatusResponse
	Unreachable []string        // the members that neither this one hears, nor any member that it hears
	Maintenance []string        // the hosts in maintenance, reachable or not
	PoweredOff  []string        // the hosts that a power-down has off, or is about to
	NoNetwork   []string        // the hosts whose guest network is down
	Unbootable  map[string]bool // the VMs that their other host could not boot
	Resyncing   map[string]bool // the VMs with one copy whose resync nothing is known to hinder
	AwaitsTurn  map[string]bool // the VMs that wait in the start order
	// Failing says that a member has only just stopped answering, so that its heartbeats do not tell yet whether it is lost.
	Failing bool
}

// Observe returns the state of the pool as this member knows it now. The caller keeps the evidence recent with Gather.
func (r *Reporter) Observe() Observation {
	w := r.view()
	o := Observation{
		StatusResponse: w.status(), Resyncing: w.resyncing, Unbootable: map[string]bool{}, AwaitsTurn: map[string]bool{},
		Unreachable: r.node.MemberNames(w.members.All() &^ w.reached), Maintenance: r.node.MemberNames(w.members.Maintenance),
		NoNetwork: r.node.MemberNames(w.guestNetworkDown()), PoweredOff: r.node.MemberNames(r.cfg.PoweredOff()),
	}
	for id := range (w.heard &^ w.facts.Answered).All() {
		since := r.reports[id].muteSince
		o.Failing = o.Failing || since.IsZero() || time.Since(since) < 2*r.node.Timeout(id)
	}
	for i, v := range o.Vms {
		o.AwaitsTurn[v.Name] = w.awaitsTurn(v, &w.facts.VMs[i].Config)
		if vm := &w.facts.VMs[i]; redundancy.HasBothDisks(v.State) && !vm.Unbootable.Without(vm.Primary).Empty() {
			o.Unbootable[v.Name] = true
		}
	}
	return o
}

// awaitsTurn reports whether a VM waits in the start order, which only its host knows.
func (w *view) awaitsTurn(v *v1.VM, c *pool.Config) bool {
	if c.Primary == w.self {
		return len(w.cfg.Placement.WaitsFor(c.VM)) > 0
	}
	return w.facts.Answered.Has(c.Primary) && w.reports[c.Primary].vms[v.Name].AwaitsTurn
}
