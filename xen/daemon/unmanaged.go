package daemon

import (
	"maps"

	"holdfast/engine/model"
)

// findUnmanaged looks for domains on this host that have the name of a protected VM, and that Holdfast did not make: somebody has used xl create. Such a
// domain is reported and left alone, because only a person knows what it has been doing. It is not for the loop.
func (d *Daemon) findUnmanaged() {
	var names map[model.VMID]string
	var before map[model.VMID]bool
	if d.inLoop(func() { names, before = d.withoutDomain(), maps.Clone(d.unmanaged) }) != nil {
		return
	}
	found := map[model.VMID]bool{}
	for id, name := range names {
		domain, err := d.cfg.Hypervisor.Find(name)
		if err != nil {
			d.log.Debug("the hypervisor does not say whether a domain exists", "name", name, "error", err)
		}
		if domain != nil || err != nil && before[id] {
			found[id] = true
		}
	}
	d.call(func() {
		still := d.withoutDomain() // Holdfast may have begun to make one meanwhile
		maps.DeleteFunc(found, func(id model.VMID, _ bool) bool { return still[id] != names[id] })
		d.unmanaged = found
	})
}

// withoutDomain returns the names of the VMs for which this daemon has no domain, and is neither making nor removing one.
func (d *Daemon) withoutDomain() map[model.VMID]string {
	names := map[model.VMID]string{}
	for _, c := range d.node.Pool().VMs() {
		if v := d.vms[c.VM]; v == nil || v.instance == nil && !v.waits() && v.worker.idle() {
			names[c.VM] = d.vmName(c.VM)
		}
	}
	return names
}
