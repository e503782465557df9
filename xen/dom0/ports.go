package dom0

import (
	"log/slog"
	"os"
	"path/filepath"
	"sync"

	"holdfast/engine/model"
	"holdfast/xen/hypervisor"
	"holdfast/xen/network/redirect"
)

// watchLinks goes on with what an earlier daemon has seen since the host booted.
func watchLinks(folder string) *redirect.Links {
	links := redirect.Watch()
	if err := links.Remember(filepath.Join(folder, "ports.json"), "/"); err != nil && !os.IsNotExist(err) {
		slog.Warn("ports that have left their bridges while no daemon ran are not attached again", "error", err)
	}
	return links
}

// nicOwners has the domain of each NIC with a plug, by the name of the NIC. It is not read from xenstore, which may hang.
type nicOwners struct{ sync.Map }

// forget comes before the toolstack takes the ports of a domain off their bridges.
func (o *nicOwners) forget(d *domain) {
	for nic, owner := range o.Range {
		if owner.(*domain).number == d.number {
			o.Delete(nic)
		}
	}
}

// RepairPorts repairs the ports of all guests, and reports on those of the pool.
func (h *Dom0) RepairPorts() (hypervisor.PortRepair, error) {
	changed := h.links.Next()
	repair, err := h.links.Repair()
	result := hypervisor.PortRepair{Attached: repair.Attached, Checked: repair.Checked, Changed: changed}
	result.SwitchFailure = h.links.CheckSwitch()
	if config := h.links.Switch(); config.AnyUnsafe() {
		result.Bypass = func(guest hypervisor.Definition) string { return bypassOn(config, guest) }
	}
	for _, d := range repair.Detached {
		port := hypervisor.DetachedPort{Name: d.Names[0], VM: model.VMID(d.Tunnel / mostNICs), Cause: d.Cause, Advice: d.Advice}
		for _, name := range d.Names {
			if owner, found := h.owners.Load(name); found {
				port.Guest = owner.(*domain).name
			}
		}
		if port.Guest != "" || port.VM != 0 {
			result.Detached = append(result.Detached, port)
		}
	}
	return result, err
}
