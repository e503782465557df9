package daemon

import (
	"fmt"

	"holdfast/engine/model"
	"holdfast/engine/pool"
	"holdfast/xen/api"
	v1 "holdfast/xen/api/holdfast/v1"
)

// After a split brain the engine keeps the copy of the history that did not go on (see vm.Standing). Its host raises an
// alarm, so that every member shows it until an operator has chosen.

// divergedOn returns the hosts that keep a diverged copy of a VM.
func (d *Daemon) divergedOn(id model.VMID) model.NodeSet {
	return d.alarms.hosts(copyDiverged, id) | d.node.Diverged(id)&model.Nodes(d.cfg.Engine.ID)
}

// describeSplit says which copies differ, and how to choose between them.
func (d *Daemon) describeSplit(c *pool.Config, hosts model.NodeSet) string {
	vm, host, primary := d.vmName(c.VM), d.memberName(hosts.First()), d.memberName(c.Primary)
	text := fmt.Sprintf("Split brain: the copy of %s on %s has writes that the one on %s lacks, and is kept unchanged. To give these writes up: %s",
		vm, host, primary, api.Command("discard-copy", vm, "--on", host))
	if c.Homes.Has(hosts.First()) {
		text += fmt.Sprintf(". To go on from them, and give up those on %s: %s, then %s", primary, api.Command("stop", vm), api.Command("force-start", vm, "--on", host))
	}
	return text
}

// addSplits completes a status with the diverged copies.
func (w *view) addSplits(s *v1.StatusResponse) {
	var todo []string
	for i, c := range w.state.VMs() {
		if v, hosts := s.Vms[i], w.d.divergedOn(c.VM); !hosts.Empty() {
			v.DivergedOn, v.CopiedPercent = w.d.memberNames(hosts), nil
			v.Note = fmt.Sprintf("split brain: the copy on %s is kept until you choose", list(v.DivergedOn))
			todo = append(todo, lowerFirst(w.d.describeSplit(&c, hosts)))
		}
	}
	s.ToDo = append(todo, s.ToDo...)
}

// discardCopy plans to give up a host's diverged copy. Only that host can tell for certain that it has one.
func (o *operators) discardCopy(r *v1.DiscardCopy) (plan, *v1.DoResponse) {
	p, refused := o.aboutVM(model.OrderDiscardCopy, &v1.AboutVM{Vm: r.GetVm()}, "discard a copy of %s", "%s", "discard-copy")
	if refused != nil {
		return p, refused
	}
	host, refused := o.host(r.GetOn())
	if refused != nil {
		return p, refused
	}
	c := o.d.node.Pool().VM(p.order.VM)
	if known := o.d.divergedOn(c.VM) | o.d.node.Diverged(c.VM); !known.Has(host) {
		return p, refuse(model.CodeInvalid, fmt.Sprintf("%s has no diverged copy of %s.", r.On, p.vm), api.Command("status", p.vm))
	}
	if !o.d.look().heard.Has(host) {
		return p, refuse(model.CodeNoAnswer, r.On+" has the copy, and does not answer.", "holdfast status")
	}
	fate := "deleted"
	if c.Hosts().Has(host) {
		fate = "overwritten by a resync"
	}
	p.order.Node, p.command = host, api.Command("discard-copy", p.vm, "--on", r.On)
	p.what = fmt.Sprintf("discard the diverged copy of %s on %s", p.vm, r.On)
	p.means = fmt.Sprintf("The copy of %s on %s is %s. The writes that only it has are LOST, although clients were told that they are done.", p.vm, r.On, fate)
	p.done = fmt.Sprintf("The diverged copy of %s on %s is %s.", p.vm, r.On, fate)
	return p, nil
}

// refuseSplit refuses an order that would end a split brain without a choice. It returns nil if the VM has none.
func (o *operators) refuseSplit(id model.VMID) *v1.DoResponse {
	c, hosts := o.d.node.Pool().VM(id), o.d.divergedOn(id)
	if hosts.Empty() {
		return nil
	}
	return refuse(model.CodeInvalid, o.d.describeSplit(&c, hosts), api.Command("status", o.d.vmName(id)))
}
