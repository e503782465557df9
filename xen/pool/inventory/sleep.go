package inventory

import (
	"holdfast/engine/model"
	"holdfast/xen/hypervisor"
)

// Asleep reports whether a VM's guest on this host has suspended to RAM.
func (inv *Inventory) Asleep(id model.VMID) bool { return inv.asleep[id] }

// scanSleep finds those guests. It is not for the loop.
func (inv *Inventory) scanSleep() {
	n, guests := inv.node, map[model.VMID]hypervisor.Domain{}
	if n.Do(func() {
		for _, v := range inv.cfg.Guests.All() {
			if domain := v.State().Domain; domain != nil {
				guests[v.ID()] = domain
			}
		}
	}) != nil {
		return
	}
	asleep := map[model.VMID]bool{}
	for id, guest := range guests {
		sleeps, err := guest.Sleeps()
		if err != nil {
			n.Log().Debug("cannot find out whether a guest sleeps", "vm", id, "error", err)
		}
		asleep[id] = sleeps
	}
	n.Post(func() { inv.asleep = asleep })
}
