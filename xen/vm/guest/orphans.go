package guest

import (
	"slices"

	"holdfast/xen/hypervisor"
	"holdfast/xen/vm/guestnet"
	"holdfast/xen/vm/vmenv"
)

// An orphan is a domain that an earlier daemon left, of a VM that the pool does not have. That alone is no reason to destroy it: it may be
// a guest that was still being taken in. But if an override has dropped the VM, the earlier daemon ended before it had fenced the domain
// (R2). This member may learn that only later, because its log is empty until the new one has arrived.

// adoptOrphans notes the orphans among the domains that the hypervisor remembers. It remembers them by name, so an old entry can lead to
// a domain that belongs to a VM of the pool by now.
func (h *Host) adoptOrphans(unknown, known []hypervisor.Remembered) {
	h.orphans = unknown
	for _, d := range known {
		h.forgetOrphan(d.Name)
	}
}

func (h *Host) forgetOrphan(name string) {
	h.orphans = slices.DeleteFunc(h.orphans, func(d hypervisor.Remembered) bool { return d.Name == name })
}

// destroyDroppedOrphans begins to destroy the orphans whose VMs an override has dropped.
func (h *Host) destroyDroppedOrphans() {
	var left []hypervisor.Remembered
	for _, d := range h.orphans {
		if h.cfg.Dropped(d.VM, d.Name) {
			h.destroyOrphan(d)
		} else {
			left = append(left, d)
		}
	}
	h.orphans = left
}

func (h *Host) destroyOrphan(d hypervisor.Remembered) {
	c := &h.cfg
	c.Node.Log().Warn("destroying the domain of a VM that an override has dropped", "vm", d.VM, "name", d.Name)

	// No definition is left, so this has only what it takes to remove a domain. The disks are not open, and stay as they are.
	env := &vmenv.Env{ID: d.VM, Name: d.Name, Node: c.Node, Events: c.Events, Metrics: c.Metrics, Breakpoints: c.Breakpoints}
	v := &VM{cfg: c, env: env, port: guestnet.NewPort(env, c.Network, c.Peers, hypervisor.Definition{Name: d.Name}, false)}
	h.orphanWorker.Add(func() { v.removeRemembered(d.Domain) })
	if h.vms[d.VM] == nil { // else another VM has the number by now
		h.dropTunnel(d.VM)
	}
}
