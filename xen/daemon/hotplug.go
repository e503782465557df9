package daemon

import (
	"slices"
	"time"

	"holdfast/engine/model"
	"holdfast/xen/hypervisor"
)

// hotplugged are the guests on this host that have a device which their configuration lacks: somebody has used xl block-attach, network-attach or
// pci-attach. The pool does not mirror such a disk or hold such a NIC's output, and the device is gone after a failover. The map belongs to the loop.
type hotplugged map[model.VMID]bool

// hotplugEvery is how often a host looks for them. Each look costs some dozen reads of xenstore for each guest.
const hotplugEvery = 10 * time.Second

// findHotplugged compares each protected guest with its configuration. It must not be called in the loop.
func (d *Daemon) findHotplugged() {
	type subject struct {
		domain     hypervisor.Domain
		definition hypervisor.Definition
		before     bool
	}
	subjects := map[model.VMID]subject{}
	if d.inLoop(func() {
		for _, c := range d.node.Pool().VMs() {
			if v := d.vms[c.VM]; v != nil && v.instance != nil && v.instance.ready && c.Level != model.LevelNone {
				subjects[c.VM] = subject{v.instance.domain, v.definition, d.hotplugged[c.VM]}
			}
		}
	}) != nil {
		return
	}
	found := hotplugged{}
	for id, s := range subjects {
		extra, err := hasExtraDevice(s.definition, s.domain)
		if err != nil {
			d.log.Debug("the hypervisor does not say which devices a guest has", "vm", s.definition.Name, "error", err)
		}
		found[id] = extra || err != nil && s.before
	}
	d.call(func() { d.hotplugged = found })
}

// hasExtraDevice reports whether a domain has a disk, NIC or PCI device that its definition lacks. A CD drive holds no data of the guest.
func hasExtraDevice(definition hypervisor.Definition, domain hypervisor.Domain) (bool, error) {
	g, err := readGuest(definition)
	if err != nil {
		return false, err
	}
	traits, err := domain.Traits()
	if err != nil {
		return false, err
	}
	g.running = &traits
	h := g.hardware()
	var configured []string
	for _, disk := range g.config.Disks() {
		configured = append(configured, disk.Device)
	}
	extraDisk := slices.ContainsFunc(h.Disks, func(a hypervisor.AttachedDisk) bool { return !a.CD && !slices.Contains(configured, a.Name) })
	return extraDisk || len(h.NICs) > len(g.nics()) || h.Passthrough, nil
}
