package status

import (
	"errors"
	"fmt"
	"slices"

	"holdfast/engine/model"
	"holdfast/engine/policy"
	"holdfast/xen/api"
	"holdfast/xen/core/events"
	"holdfast/xen/core/todo"
	"holdfast/xen/pool/placement"
)

// LeaveObstacles says why a host could not hand all its copies to other hosts now, and what to do. The pool keeps trying.
func (r *Reporter) LeaveObstacles(host model.NodeID) (items []todo.Item) {
	n := r.node
	heard, _ := n.Reach()
	members, view := n.Pool().Members(), n.Pool().View()
	var off, homeless []string
	var why string
	for _, c := range n.Pool().VMs() {
		if !c.Homes.Has(host) {
			continue
		}
		if c.Off {
			off = append(off, n.VMName(c.VM))
			continue
		}
		request := policy.Request{VM: c.VM, Level: c.Level, Primary: c.Homes.Other(host), Among: members.Staying() & heard &^ c.Hosts()}
		_, _, err := view.Place(request)
		if noPlace, is := errors.AsType[policy.NoPlaceError](err); is {
			if homeless = append(homeless, n.VMName(c.VM)); why == "" {
				why = "No host qualifies for " + n.VMName(c.VM) + ": " + noPlace.Reasons
			}
		}
	}
	name := n.MemberName(host)
	slices.Sort(homeless)
	slices.Sort(off)
	if len(homeless) > 0 {
		text := fmt.Sprintf("%s cannot leave until another host can take its copy of %s. %s. "+
			"Add a host, choose one with holdfast move-copy, or cancel with %s.",
			name, events.Some(homeless), r.cfg.Placement.Named(why, placement.Proposal{}), api.Command("resume", name))
		items = append(items, todo.CannotLeave.Item("", name, text))
	}
	if len(off) > 0 {
		text := fmt.Sprintf("%s cannot leave while it has a copy of a VM that is off. Start or forget %s.", name, events.Some(off))
		items = append(items, todo.CannotLeave.Item("", name, text))
	}
	if members.Retained.Has(host) || heard.Has(host) {
		items = append(items, r.handOverObstacles(host, heard)...)
	}
	return items
}
