package daemon

import (
	"context"
	"fmt"
	"slices"
	"time"

	"holdfast/engine/model"
	"holdfast/xen/hypervisor"
)

// ward is a VM that this host has to boot when another one fails. Nothing of it runs here until then, so nothing shows by itself that the host could.
type ward struct {
	definition hypervisor.Definition
	host       model.NodeID // that runs it
}

// wards returns them all. A VM with a twin here has shown it.
func (d *Daemon) wards() (all []ward) {
	self := d.cfg.Engine.ID
	for _, c := range d.node.Pool().VMs() {
		if c.Off || c.Primary == self || !c.Homes.Has(self) || c.Level == model.LevelNone {
			continue
		}
		if v := d.vms[c.VM]; v != nil && v.instance == nil && !v.waits() {
			all = append(all, ward{v.definition, c.Primary})
		}
	}
	return all
}

// inspectEvery is how often a host looks whether somebody changed what it runs guests with.
const inspectEvery = 10 * time.Minute

// inspect looks what the host has, now and then and when it gets other wards. The toolstack takes its time, and nobody waits for that.
func (d *Daemon) inspect() {
	var known, now []ward
	var looked time.Time
	lacking := false
	for d.inLoop(func() { now, lacking = d.wards(), d.around.lacking() }) == nil {
		if lacking {
			d.refresh(d.ctx) // so that metrics see the repair, though nobody asks for the status
		}
		if time.Since(looked) > inspectEvery || !slices.Equal(now, known) {
			d.replyTo(d.ctx, question{Machine: true})
			known, looked = now, time.Now()
		}
		select {
		case <-time.After(tendEvery):
		case <-d.ctx.Done():
		}
	}
}

// getReady gets this host ready to boot a guest, which also shortens the failover, or returns why it could not.
func (d *Daemon) getReady(ctx context.Context, definition hypervisor.Definition) error {
	if way := d.cfg.Disks.Way; way != nil && definition.Disks != nil {
		if err := way.Prepare(); err != nil {
			return err
		}
	}
	return d.cfg.Hypervisor.Prepare(ctx, definition)
}

// lookAfterWards returns those that this host could not boot now, and why. People are told of each new one.
func (d *Daemon) lookAfterWards(ctx context.Context, wards []ward, m *hypervisor.Machine) map[string]string {
	found, needs := map[string]string{}, map[model.NodeID]uint64{} // one host fails at a time
	for _, w := range wards {
		g, err := readGuest(w.definition)
		if err == nil {
			needs[w.host] += g.needs()
			err = d.getReady(ctx, w.definition)
		}
		if err == nil && needs[w.host] > m.Free && !m.Balloons {
			err = fmt.Errorf("%d MiB of memory are free, and the guests that would come need %d", m.Free>>20, needs[w.host]>>20)
		}
		if err != nil {
			found[w.definition.Name] = reason(err)
		}
	}
	_ = d.inLoop(func() { // or the daemon ends
		self := d.memberName(d.cfg.Engine.ID)
		for _, w := range wards {
			if name := w.definition.Name; found[name] != "" && d.around.unbootable[name] == "" {
				d.operators.say(warning, "unbootable", name, self, "%s could not boot %s if %s failed: %s.", self, name, d.memberName(w.host), found[name])
			}
		}
		d.around.unbootable = found
	})
	return found
}

// lacking reports whether any host could not boot a ward, as it said last.
func (a *around) lacking() bool {
	for _, e := range a.machines {
		if len(e.unbootable) > 0 {
			return true
		}
	}
	return len(a.unbootable) > 0
}

// unbootable returns why a host could not boot a VM, as it said last, or nothing.
func (d *Daemon) unbootable(host, vm string) string {
	if id := d.findMember(host); id != d.cfg.Engine.ID {
		return d.around.machines[id].unbootable[vm]
	}
	return d.around.unbootable[vm]
}
