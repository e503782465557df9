package redundancy

import (
	"fmt"

	"holdfast/engine/model"
	"holdfast/xen/core/events"
	"holdfast/xen/core/health"
)

// componentRisk names a failed component on which a VM depends, or returns "".
func (j *judge) componentRisk(v *VM) string {
	if v.Homes.Len() < 2 {
		return ""
	}
	for _, f := range j.Faults {
		if !f.Affects(v.VM, v.Homes) {
			continue
		}
		if f.Component == health.GuestNetwork && !f.Uncertain {
			return fmt.Sprintf("If %s fails now, clients cannot reach %s: %s.", j.name(v.Homes.Other(f.Member)), v.Name, f.Summary(j.name))
		}
		return fmt.Sprintf("%s is at risk: %s.", v.Name, f.Summary(j.name))
	}
	if v.Unprobed {
		return fmt.Sprintf("%s have not yet probed the networks of %s.", events.List(j.names(v.Homes)), v.Name)
	}
	return ""
}

// unableToVote returns the members that could not store a vote.
func (e *Evidence) unableToVote() (members model.NodeSet) {
	for _, f := range e.Faults {
		if f.Component.Row().Impact == health.OnVote {
			members = members.With(f.Member)
		}
	}
	return members
}

func (e *Evidence) name(id model.NodeID) string { return e.Names[id] }
