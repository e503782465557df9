package watch

import (
	"fmt"
	"maps"

	"holdfast/engine/model"
	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/core/node"
)

// guestList is a host's unmanaged guests, as members send them to each other.
type guestList struct {
	Guests []guest `json:"guests,omitempty"` // by name
	Error  string  `json:"error,omitempty"`  // why some may be missing
}

// guest is v1.Guest.
type guest struct {
	Name        string   `json:"name"`
	MemoryBytes uint64   `json:"memoryBytes,omitempty"`
	VCPUs       uint32   `json:"vcpus,omitempty"`
	Running     bool     `json:"running,omitempty"`
	Levels      []string `json:"levels,omitempty"`
	Obstacle    string   `json:"obstacle,omitempty"`
}

// guests returns the unmanaged guests of all hosts. Those of a host without a current report are the last known ones: they are not
// running, have no levels, and have the host's problem as their obstacle.
func (b *builder) guests(n *node.Snapshot, status *v1.StatusResponse) (all []*v1.HostGuests) {
	hosts := n.Members().Hosts
	maps.DeleteFunc(b.lastGuests, func(id model.NodeID, _ []guest) bool { return !hosts.Has(id) })
	managed, running := map[string]bool{}, map[string]bool{}
	for _, v := range status.Vms {
		managed[v.Name] = true // a report may be older than the status
	}
	for _, guests := range b.lastGuests { // a host that is only cut off still runs its guests
		for _, g := range guests {
			running[g.Name] = running[g.Name] || g.Running
		}
	}
	for id := range hosts.All() {
		host := &v1.HostGuests{Host: n.MemberName(id), Problem: b.guestProblem(id, n.MemberName(id))}
		_, current := b.reports[id]
		for _, g := range b.lastGuests[id] {
			// Hosts often have the same configuration files. A guest that runs on one of them is not stopped on the others.
			if !managed[g.Name] && g.Running == running[g.Name] {
				if !current {
					g.Running, g.Levels, g.Obstacle = false, nil, host.Problem
				}
				host.Guests = append(host.Guests, &v1.Guest{
					Name: g.Name, MemoryBytes: g.MemoryBytes, Vcpus: g.VCPUs, Running: g.Running, Levels: g.Levels, Obstacle: g.Obstacle,
				})
			}
		}
		all = append(all, host)
	}
	return all
}

// guestProblem says why a host's list is missing or incomplete, or returns "".
func (b *builder) guestProblem(id model.NodeID, host string) string {
	switch r, reported := b.reports[id]; {
	case !b.heard.Has(id):
		return fmt.Sprintf("%s is unreachable, so its unprotected VMs are not known.", host)
	case !reported:
		return fmt.Sprintf("%s has not reported its unprotected VMs.", host)
	case r.Guests.Error != "":
		return fmt.Sprintf("The list of unprotected VMs on %s may be incomplete: %s.", host, r.Guests.Error)
	}
	return ""
}
