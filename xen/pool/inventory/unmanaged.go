package inventory

import (
	"maps"
	"time"

	"holdfast/engine/model"
	"holdfast/xen/hypervisor"
)

// hotplugInterval is how often guests are checked for hot-plugged devices. That costs some dozen reads of xenstore for each.
const hotplugInterval = 10 * time.Second

// Scan looks for domains and devices that were added to this host outside Holdfast, and for guests that sleep. It is not for the loop.
func (inv *Inventory) Scan() {
	if inv.cfg.Hypervisor != nil {
		inv.scanSleep()
		inv.scanDevices()
		inv.scanDomains()
		inv.scanUnprotected()
	}
}

// Scanned reports whether Scan has completed at least once on this host.
func (inv *Inventory) Scanned() bool { return inv.unmanaged != nil }

// Unmanaged reports whether this host has a domain with a VM's name that Holdfast did not create, as after xl create. Such a domain is left
// alone, because only a person knows what it has been doing.
func (inv *Inventory) Unmanaged(id model.VMID) bool { return inv.unmanaged[id] }

// Hotplugged reports whether a VM's guest on this host has a device that its configuration lacks, as after xl block-attach, network-attach or
// pci-attach. The pool does not mirror such a disk or buffer the output of such a NIC, and the device is gone after a failover.
func (inv *Inventory) Hotplugged(id model.VMID) bool { return inv.hotplugged[id] }

func (inv *Inventory) scanDomains() {
	n := inv.node
	var names map[model.VMID]string
	var before map[model.VMID]bool // the loop replaces the map, and never changes it
	if n.Do(func() { names, before = inv.withoutDomain(), inv.unmanaged }) != nil {
		return
	}
	found := map[model.VMID]bool{}
	for id, name := range names {
		domain, err := inv.cfg.Hypervisor.Find(name)
		if err != nil {
			n.Log().Debug("cannot look up a domain", "name", name, "error", err)
		}
		if domain != nil || err != nil && before[id] {
			found[id] = true
		}
	}
	n.Post(func() {
		still := inv.withoutDomain() // Holdfast may have begun to create one meanwhile
		maps.DeleteFunc(found, func(id model.VMID, _ bool) bool { return still[id] != names[id] })
		inv.unmanaged = found
	})
}

// withoutDomain returns the names of the VMs for which this daemon has no domain, and is neither creating nor removing one.
func (inv *Inventory) withoutDomain() map[model.VMID]string {
	names := map[model.VMID]string{}
	for _, c := range inv.node.Pool().VMs() {
		if v := inv.cfg.Guests.Find(c.VM); v == nil || !v.State().HasGuest() && !v.State().Paused {
			names[c.VM] = inv.node.VMName(c.VM)
		}
	}
	return names
}

// scanDevices compares each protected guest with its configuration, unless that was done recently.
func (inv *Inventory) scanDevices() {
	type running struct {
		domain     hypervisor.Domain
		definition hypervisor.Definition
		before     bool
	}
	n, due, guests := inv.node, false, map[model.VMID]running{}
	if n.Do(func() {
		due = time.Since(inv.hotplugScan) >= hotplugInterval
		for _, c := range n.Pool().VMs() {
			if v := inv.cfg.Guests.Find(c.VM); due && v != nil && v.State().Domain != nil && c.Level != model.LevelNone {
				guests[c.VM] = running{v.State().Domain, v.Definition(), inv.hotplugged[c.VM]}
			}
		}
	}) != nil || !due {
		return
	}
	found := map[model.VMID]bool{}
	for id, g := range guests {
		extra, err := inv.hasExtraDevice(g.definition, g.domain)
		if err != nil {
			n.Log().Debug("cannot list a guest's devices", "vm", g.definition.Name, "error", err)
		}
		found[id] = extra || err != nil && g.before
	}
	maps.DeleteFunc(found, func(_ model.VMID, extra bool) bool { return !extra })
	n.Post(func() {
		if !maps.Equal(found, inv.hotplugged) {
			inv.recheckMovable(0)
		}
		inv.hotplugged, inv.hotplugScan = found, time.Now()
	})
}

func (inv *Inventory) hasExtraDevice(definition hypervisor.Definition, domain hypervisor.Domain) (bool, error) {
	spec, err := inv.cfg.Toolstack.Parse(definition)
	if err != nil {
		return false, err
	}
	traits, err := domain.Traits()
	if err != nil {
		return false, err
	}
	spec.Running = &traits
	return spec.HasExtraDevice(), nil
}
