package inventory

import (
	"holdfast/engine/model"
	"holdfast/xen/hypervisor"
	"holdfast/xen/pool/cluster"
)

// withLocalBridges returns a VM's definition with the names that its bridges have on this host.
func (inv *Inventory) withLocalBridges(id model.VMID, d hypervisor.Definition) hypervisor.Definition {
	return inv.cfg.Toolstack.RenameBridges(d, inv.node.RecoverySettings(id).Bridges[inv.node.Self()])
}

// guestOf returns the configuration in a request as this host would use it. It is not for the loop.
func (inv *Inventory) guestOf(q *cluster.Request) string {
	d := hypervisor.Definition{Config: q.Guest}
	if q.Guest == "" || q.BridgesRenamed {
		return q.Guest
	}
	spec, err := inv.cfg.Toolstack.Parse(d)
	var local hypervisor.Definition
	if err != nil || inv.node.Do(func() { local = inv.withLocalBridges(inv.node.FindVM(spec.Name), d) }) != nil {
		return q.Guest
	}
	return local.Config
}
