package inventory

import (
	"holdfast/engine/model"
	"holdfast/xen/vm/guest"
)

// obstacles says for each other host what keeps a guest of this host from going on there. The clauses are "" if nothing does.
type obstacles struct {
	features  string // the guest's CPU features, for which they hold
	migration map[model.NodeID]string
	resume    map[model.NodeID]string
}

// MigrationObstacle returns a clause that says why a guest of this host cannot migrate live to another one, or "". The engine has been
// told the same.
func (inv *Inventory) MigrationObstacle(id model.VMID, to model.NodeID) string {
	v := inv.cfg.Guests.Find(id)
	if v != nil && v.LostDeviceModel() {
		return "its device model (QEMU) has exited"
	}
	if found := inv.obstacles[v]; found != nil {
		if why, checked := found.migration[to]; checked {
			return why
		}
	}
	return "its configuration is not known"
}

// ResumeObstacle is like MigrationObstacle, but only for the differences between the hosts. They also stop a guest at level ft.
func (inv *Inventory) ResumeObstacle(id model.VMID, to model.NodeID) string {
	if found := inv.obstacles[inv.cfg.Guests.Find(id)]; found != nil {
		return found.resume[to]
	}
	return ""
}

// updateMovable checks the VMs of which this host is a home, and which have not been checked with their present guest. Those that run
// elsewhere are included, so that the engine knows of a guest from the moment at which it arrives.
func (inv *Inventory) updateMovable() {
	n, current := inv.node, map[*guest.VM]*obstacles{}
	for _, c := range n.Pool().VMs() {
		if !c.Homes.Has(n.Self()) {
			continue
		}
		if v := inv.cfg.Guests.Get(c.VM); v != nil {
			if current[v] = inv.obstacles[v]; current[v] == nil || current[v].features != v.CPUFeatures() {
				current[v] = inv.checkMovable(v)
			}
		}
	}
	inv.obstacles = current
	inv.reportProcessors()
}

// checkMovable tells the engine to which hosts a guest can migrate live, and on which it could not resume.
func (inv *Inventory) checkMovable(v *guest.VM) *obstacles {
	found := &obstacles{features: v.CPUFeatures(), migration: map[model.NodeID]string{}, resume: map[model.NodeID]string{}}
	self, spec := inv.node.Self(), inv.Spec(v.ID())
	if spec == nil {
		v.SetTargets(0, 0)
		return found
	}
	spec = spec.WithFeatures(found.features)
	var movable, unfit model.NodeSet
	for other := range inv.node.Pool().Members().Hosts.Without(self).All() {
		switch {
		case inv.hotplugged[v.ID()]:
			found.migration[other] = "it has a device that was attached outside Holdfast"
		case inv.cfg.Immovable != nil && inv.cfg.Immovable(inv.node.VMName(v.ID())):
			found.migration[other] = "a test says so"
		default:
			found.migration[other] = spec.MigrationObstacle(inv.host(self), inv.host(other))
		}
		if found.migration[other] == "" {
			movable = movable.With(other)
		}
		found.resume[other] = spec.ResumeObstacle(inv.host(self), inv.host(other))
		if found.resume[other] != "" {
			unfit = unfit.With(other)
		}
	}
	v.SetTargets(movable, unfit)
	return found
}

// recheckMovable has a VM checked again, or with 0 all of them.
func (inv *Inventory) recheckMovable(id model.VMID) {
	if id == 0 {
		clear(inv.obstacles)
	}
	delete(inv.obstacles, inv.cfg.Guests.Find(id))
	inv.node.Soon(inv.updateMovable)
}
