package inventory

import (
	"holdfast/engine/model"
	"holdfast/xen/hypervisor"
	"holdfast/xen/hypervisor/capability"
)

// Asleep reports whether a VM's guest on this host has suspended to RAM.
func (inv *Inventory) Asleep(id model.VMID) bool { return inv.asleep[id] }

// scanSleep finds those guests. It is not for the loop.
func (inv *Inventory) scanSleep() {
	n, guests := inv.node, map[model.VMID]hypervisor.Sleeper{}
	if n.Do(func() {
		for _, v := range inv.cfg.Guests.All() {
			if sleeper := capability.OfDomain(v.State().Domain).Sleeper; sleeper != nil {
				guests[v.ID()] = sleeper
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
