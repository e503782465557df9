package daemon

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"holdfast/engine/model"
	"holdfast/engine/pool"
	"holdfast/xen/api"
	v1 "holdfast/xen/api/holdfast/v1"
)

// keptCopy is a VM's document with an operator's choice between its copies. It applies to the baselines that were taken up to generation Gen.
type keptCopy struct {
	Host model.NodeID `json:"host"`
	Gen  model.Gen    `json:"generation"`
}

func keptCopyKey(id model.VMID) model.DocumentKey {
	return model.DocumentKey{VM: id, Number: documentKeptCopy}
}

// choice returns what an operator's choice means for this host's closed copy. pending: keep-copy is about to start the VM, so neither host must.
// decided: the in-sync set follows the choice, so the copy can be opened whatever was changed.
func (v *vm) choice(c *pool.Config) (pending, decided bool) {
	var kept keptCopy
	if !v.d.read(keptCopyKey(v.id), &kept) || kept.Gen < v.offline.baseline.Gen {
		return false, false
	}
	self := v.d.cfg.Engine.ID
	pending = c.Gen <= kept.Gen+1 // startFrom may have switched the VM on
	if kept.Host != self {
		return pending, !c.InSync.Has(self)
	}
	return pending, c.Gen > kept.Gen && c.Cause != pool.KindOn && c.Primary == self && c.InSync == model.Nodes(self)
}

// keepCopy plans to make one host's copy the valid one. The order writes the choice to the pool's log, where a host that is down finds it later. A VM
// that does not run is then started from that copy, which takes the other one out of the in-sync set.
func (o *operators) keepCopy(giver api.Giver, r *v1.DoRequest) (plan, *v1.DoResponse) {
	d, on := o.d, r.GetKeepCopy().GetOn()
	p, refused := o.aboutVM(model.OrderDocument, &v1.AboutVM{Vm: r.GetKeepCopy().GetVm()}, "keep a copy of %s", "%s", "keep-copy")
	if refused != nil {
		return p, refused
	}
	host, refused := o.host(on)
	if refused != nil {
		return p, refused
	}
	p.command = api.Command("keep-copy", p.vm, "--on", on)
	c := d.node.Pool().VM(p.order.VM)
	primary, _ := d.homeStates.of(&c, c.Primary)
	if refused = dangerous(giver, r, p.vm, p.command); refused == nil {
		refused = o.refuseCopy(&p, &c, host, primary.Guest)
	}
	if refused == nil {
		refused = d.refuseOldHosts(c.Homes, "takes a change from dom0 for damage")
	}
	if refused != nil {
		return p, refused
	}
	if r.Expect != "" && r.Expect != c.Gen.String() {
		return p, o.explain(model.CodeChanged, "", &p)
	}
	other := d.memberName(c.Homes.Other(host))
	p.order = d.write(keptCopyKey(c.VM), keptCopy{Host: host, Gen: c.Gen})
	p.order.Within = within(r)
	p.what = fmt.Sprintf("keep the copy of %s on %s", p.vm, on)
	p.means = fmt.Sprintf("%s runs from its copy on %s, as that is now. The copy on %s is overwritten: what only that has is LOST.", p.vm, on, other)
	p.done = fmt.Sprintf("%s runs from its copy on %s. The copy on %s is overwritten by a resync.", p.vm, on, other)
	if !primary.Guest {
		p.follow = func(ctx context.Context) error { return d.startFrom(ctx, &c, host) }
	}
	return p, nil
}

// refuseCopy returns why the copy on a host cannot be chosen, or nil. runs says that the VM has a guest.
func (o *operators) refuseCopy(p *plan, c *pool.Config, host model.NodeID, runs bool) *v1.DoResponse {
	on, changed := o.d.memberName(host), o.d.changedOn(c)
	switch _, answers := o.d.homeStates.of(c, host); {
	case !c.Homes.Has(host):
		return refuse(model.CodeInvalid, fmt.Sprintf("%s has no copy of %s.", on, p.vm), api.Command("status", p.vm))
	case !answers || !o.d.look().heard.Has(host):
		return refuse(model.CodeNoAnswer, on+" does not answer.", p.command+" --when-ready")
	case runs && c.Off:
		return refuse(model.CodeBusy, p.vm+" is still shutting down.", p.command+" --when-ready")
	case !changed.Has(host) && !c.InSync.Has(host):
		return refuse(model.CodeInvalid, fmt.Sprintf("The copy of %s on %s is out of date, and was not changed from dom0.", p.vm, on), api.Command("force-start", p.vm, "--on", on))
	case runs && changed.Has(host):
		return refuse(model.CodeInvalid, fmt.Sprintf("%s runs from its other copy. Stop it first. What it has written there will be lost.", p.vm), api.Command("stop", p.vm))
	case runs && changed.Empty():
		return refuse(model.CodeInvalid, fmt.Sprintf("%s runs, and no copy of it was changed from dom0.", p.vm), api.Command("status", p.vm))
	}
	return nil
}

// changedOn returns the homes whose copy of a VM is known to be changed: from their answers, or else from their alarms.
func (d *Daemon) changedOn(c *pool.Config) (hosts model.NodeSet) {
	for rest := c.Homes; !rest.Empty(); rest = rest.Without(rest.First()) {
		host := rest.First()
		state, known := d.homeStates.of(c, host)
		if !known || !d.look().heard.Has(host) {
			state.Changed = state.Changed || slices.Contains(d.alarmsOf(host)[diskChanged], c.VM)
		}
		if state.Changed {
			hosts = hosts.With(host)
		}
	}
	return hosts
}

// homePoll is the time between two questions of an order that waits for a host.
const homePoll = 100 * time.Millisecond

// startFrom starts a VM from the copy on a host. It is not for the loop.
func (d *Daemon) startFrom(ctx context.Context, c *pool.Config, host model.NodeID) error {
	if c.Off && host != c.Primary { // the engine moves no VM that is off; both copies stay closed meanwhile
		if err := d.insist(ctx, model.Order{Kind: model.OrderStart, VM: c.VM, Expect: c.Gen}); err != nil {
			return err
		}
		for deadline := time.Now().Add(questionTime); d.askHomes(ctx, c, model.Nodes(host), false)[host].Gen <= c.Gen; time.Sleep(homePoll) {
			if time.Now().After(deadline) || ctx.Err() != nil {
				return errors.New("its host does not answer")
			}
		}
	}
	return d.insist(ctx, model.Order{Kind: model.OrderForceStart, VM: c.VM, Node: host})
}
