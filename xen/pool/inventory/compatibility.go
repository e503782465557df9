package inventory

import (
	"holdfast/engine/model"
	"holdfast/xen/core/node"
	"holdfast/xen/core/todo"
	"holdfast/xen/vm/guestconfig"
)

// host returns a host's software and processor, as the pool's log has them.
func (inv *Inventory) host(id model.NodeID) guestconfig.Host {
	return guestconfig.Host{Name: inv.node.MemberName(id), Release: inv.node.Release(id)}
}

// spec returns a VM's configuration, or nil if that is unknown or unreadable.
func (inv *Inventory) spec(id model.VMID) *guestconfig.Spec {
	definition, known := inv.node.Definition(id)
	if spec, err := inv.cfg.Toolstack.Parse(definition); known && err == nil {
		return spec
	}
	return nil
}

func (inv *Inventory) notice(n *model.Notice) {
	releaseChanged := n.Kind == model.NoticeDocument && n.Node != model.NoNode && n.Number == node.DocumentMember
	if releaseChanged || n.Kind == model.NoticeDocument && n.VM != 0 && n.Number == node.DocumentDefinition {
		inv.recheckFitness()
		inv.recheckMovable(n.VM)
	}
	if n.Kind == model.NoticeExposed { // its guest may be new here
		inv.node.Soon(inv.updateMovable)
	}
}

// ToDo names the hosts whose versions rule out level ft between them, and the ft VMs that have Viridian groups or lack an HPET,
// which an earlier release allowed.
func (inv *Inventory) ToDo() (items []todo.Item) {
	hosts := inv.node.Pool().Members().Hosts
	for other := range hosts.Without(hosts.First()).All() {
		if why := guestconfig.VersionConflict(inv.host(hosts.First()), inv.host(other), true); why != "" {
			text := why + ". Level ft is not possible between them. Install the same version on both"
			items = append(items, todo.VersionsDiffer.Item("", inv.node.MemberName(other), text))
		}
	}
	for _, c := range inv.node.Pool().VMs() {
		if c.Level != model.LevelFT {
			continue
		}
		if spec := inv.spec(c.VM); spec != nil {
			if err := spec.CheckViridian(); err != nil {
				items = append(items, todo.UnfitForFT.Item(inv.node.VMName(c.VM), "", err.Error()))
			}
		}
	}
	return items
}
