package status

import (
	"fmt"
	"slices"
	"strings"

	"holdfast/engine/model"
	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/base/names"
	"holdfast/xen/core/todo"
	"holdfast/xen/pool/policyfile"
	"holdfast/xen/vm/guestconfig"
)

// addUnusableNames adds the names that cannot work, and that are older than the rule for new ones.
func (w *view) addUnusableNames(s *v1.StatusResponse) {
	for i, c := range w.pool.VMs() {
		name := s.Vms[i].Name
		if why := w.whyNameFails(c.VM, name); why != "" {
			text := fmt.Sprintf("the VM %q needs another name, because %s. Back it up, and restore it under a new name", name, why)
			w.toDo = append(w.toDo, todo.NameUnusable.Item(name, "", text))
		}
	}
	w.toDo = append(w.toDo, hiddenGroups(s, w.cfg.Placement.Policies().Names(policyfile.Group))...)
}

// whyNameFails returns why Xen cannot boot a VM under its name, or "".
func (w *view) whyNameFails(id model.VMID, name string) string {
	if name == names.Dom0 {
		return "Xen reserves that one for the host's own domain"
	}
	if !strings.Contains(name, " ") {
		return ""
	}
	spec := w.cfg.Inventory.Spec(id)
	if spec != nil && slices.ContainsFunc(spec.NICs, func(nic guestconfig.NIC) bool { return nic.OpenVSwitch }) {
		return "Xen's script vif-openvswitch fails for a name with a space"
	}
	return ""
}

// hiddenGroups returns an item for each VM or member that has the name of one of the groups.
func hiddenGroups(s *v1.StatusResponse, groups []string) (items []todo.Item) {
	const format = "holdfast set cannot reach the group %s, because a %s has the same name. " +
		"Save the output of holdfast policies, rename the group there, and apply that file"
	for _, v := range s.Vms {
		if slices.Contains(groups, v.Name) {
			items = append(items, todo.GroupHidden.Item(v.Name, "", fmt.Sprintf(format, v.Name, "VM")))
		}
	}
	for _, m := range s.Members {
		if slices.Contains(groups, m.Name) {
			items = append(items, todo.GroupHidden.Item("", m.Name, fmt.Sprintf(format, m.Name, "member")))
		}
	}
	return items
}
