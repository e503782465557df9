package daemon

import (
	"fmt"

	"holdfast/engine/model"
	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/disk/device"
	"holdfast/xen/hypervisor"
)

// chooseSecond finds the host for the second copy of a new VM. Unless hosts differ in what they can take, or one is asked for, the pool chooses.
func (o *operators) chooseSecond(p *plan, g *guest, name string, hosts map[model.NodeID]hypervisor.Machine) *v1.DoResponse {
	d, self := o.d, o.d.cfg.Engine.ID
	others := d.node.Pool().Members().Hosts.Without(self)
	if name != "" {
		second := d.findMember(name)
		if second == model.NoNode {
			return refuse(model.CodeUnknownMember, fmt.Sprintf("The pool has no host %s.%s", name, d.nearest(name, false)), "holdfast status")
		}
		others, p.order.Homes = model.Nodes(second), model.Nodes(self, second)
	}
	able, why := others, error(nil)
	for rest := others; !rest.Empty(); rest = rest.Without(rest.First()) {
		err := d.serves(p.order.Level, g, self, rest.First(), hosts)
		if err == nil && p.order.Level != model.LevelNone {
			err = d.stores(g, rest.First(), hosts)
		}
		if err != nil {
			able, why = able.Without(rest.First()), err
		}
	}
	switch checked := able &^ unsurveyed(able, hosts); {
	case p.order.Level == model.LevelNone:
		return nil
	case why != nil && able.Empty():
		return refuse(model.CodeInvalid, why.Error()+".", "")
	case !checked.Empty():
		able = checked
	}
	if able != others {
		able = model.Nodes(roomiest(able, hosts))
		p.order.Homes = able.With(self)
	}
	return o.requireSurvey(p, able.With(self), hosts)
}

// roomiest returns the host with the most free memory.
func roomiest(able model.NodeSet, hosts map[model.NodeID]hypervisor.Machine) model.NodeID {
	best := able.First()
	for ; !able.Empty(); able = able.Without(able.First()) {
		if hosts[able.First()].Free > hosts[best].Free {
			best = able.First()
		}
	}
	return best
}

// serves returns why a host cannot have the second copy of a VM, or nil. What is not known of a host is for requireSurvey.
func (d *Daemon) serves(level model.Level, g *guest, first, second model.NodeID, hosts map[model.NodeID]hypervisor.Machine) error {
	if level == model.LevelNone {
		return nil
	}
	for _, id := range []model.NodeID{first, second} {
		if hosts[id].Balloons {
			return fmt.Errorf("%s takes memory from dom0 for guests, and then one command of the toolstack waits for the other. "+
				"Set autoballoon=\"off\" in /etc/xen/xl.conf there, and dom0_mem= on Xen's command line", d.memberName(id))
		}
	}
	if lacks := hosts[second].Lacks; lacks != "" {
		return fmt.Errorf("%s could not boot %s: %s. Mend that on %[1]s, or choose another host", d.memberName(second), g.definition.Name, lacks)
	}
	if err := d.unsupportedOn(g, first, second, hosts); err != nil {
		return err
	}
	if err := d.servesSectors(g, second, hosts); err != nil {
		return err
	}
	if level != model.LevelFT {
		return nil
	}
	return d.room(g, first, second, hosts)
}

// stores returns why a host cannot have new copies of a guest's disks, or nil.
func (d *Daemon) stores(g *guest, host model.NodeID, hosts map[model.NodeID]hypervisor.Machine) error {
	room, needs := hosts[host].DiskRoom, int64(0)
	if g.definition.Disks == nil || room == nil {
		return nil
	}
	for _, one := range g.definition.Disks.All() {
		if one.Devices[host] == "" {
			needs += one.Size
		}
	}
	if device.Fits(needs, *room) {
		return nil
	}
	return fmt.Errorf("%s has %d MiB free for disks, and the copy of %s needs %d and some to spare. Make room there, give holdfast.toml a folder on a larger disk, or choose another host",
		d.memberName(host), *room>>20, g.definition.Name, needs>>20)
}

// room returns why a host cannot keep the twin of a guest, or nil.
func (d *Daemon) room(g *guest, first, second model.NodeID, hosts map[model.NodeID]hypervisor.Machine) error {
	one, two := hosts[first], hosts[second]
	if err := d.fits(g, first, one.Release, second, two.Release); err != nil {
		return err
	}
	if _, known := hosts[second]; known && two.Free < g.needs() {
		return fmt.Errorf("%s has %d MiB of free memory, and the copy of %s needs %d. End a guest there, give it less, or choose another host",
			d.memberName(second), two.Free>>20, g.definition.Name, g.needs()>>20)
	}
	return nil
}

// needs returns how much memory a domain for the guest takes: its own, and what the hypervisor keeps for each MiB and each processor.
func (g *guest) needs() uint64 {
	memory := g.config.Number("memory", 0)
	if g.running != nil && memory == 0 {
		memory = g.running.Memory >> 20
	}
	return (memory + memory/128 + g.config.Number("vcpus", 1) + 4) << 20
}
