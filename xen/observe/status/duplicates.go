package status

import (
	"fmt"
	"slices"

	"holdfast/engine/model"
	"holdfast/engine/pool"
	"holdfast/xen/api"
	"holdfast/xen/core/node"
	"holdfast/xen/core/todo"
)

// duplicatesToDo returns an item for each name and device that two VMs have.
func (r *Reporter) duplicatesToDo() []todo.Item {
	var items []todo.Item
	for _, d := range r.node.Duplicates() {
		items = append(items, r.describeDuplicate(d))
	}
	return slices.Compact(items) // a shared disk is found by its path and by its identity
}

func (r *Reporter) describeDuplicate(d pool.Duplicate) todo.Item {
	first, second := r.node.VMName(d.First.VM), r.node.VMName(d.Second.VM)
	if vm := pendingUser(d); vm != 0 {
		text := fmt.Sprintf("%s and %s are both configured to use %s. Discard the pending change: %s",
			first, second, d.Second.Name, api.Command("config", r.node.VMName(vm), "--discard"))
		return todo.DuplicatePending.Item(r.node.VMName(vm), "", text)
	}
	problem := fmt.Sprintf("%s and %s both use %s, and may overwrite each other's data.", first, second, d.Second.Name)
	if d.Second.Kind == pool.ResourceName {
		problem = fmt.Sprintf("two VMs are named %s. Commands know the second one as %s.", first, second)
	}
	text := fmt.Sprintf("%s Remove one of them from the pool, which keeps its disks. For example: %s, then %s",
		problem, api.Command("stop", second), api.Command("forget", second, "--force"))
	return todo.Duplicate.Item(second, "", text)
}

// pendingUser returns the VM that has a duplicate only in its pending configuration, or 0.
func pendingUser(d pool.Duplicate) model.VMID {
	for _, use := range []pool.Use{d.Second, d.First} {
		if use.Document == node.DocumentPendingConfig {
			return use.VM
		}
	}
	return 0
}

// duplicateHazard says, after a VM's name, what it shares with another VM. It returns "" if it shares nothing.
func (r *Reporter) duplicateHazard(id model.VMID) string {
	for _, d := range r.node.Duplicates() {
		switch {
		case d.Second.VM != id || pendingUser(d) != 0:
		case d.Second.Kind == pool.ResourceName:
			return "has the name of another VM"
		default:
			return "uses a device of " + r.node.VMName(d.First.VM)
		}
	}
	return ""
}
