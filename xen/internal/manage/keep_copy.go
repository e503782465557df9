package manage

import (
	"context"
	"errors"
	"fmt"
	"time"

	"holdfast/engine/model"
	"holdfast/engine/pool"
	"holdfast/xen/api"
	"holdfast/xen/internal/cluster"
	"holdfast/xen/internal/volume"
)

// planKeepCopy plans to make one host's copy the valid one after a change from dom0. The order writes the choice to the control
// log, where a host that is down finds it later. A VM that is not running is then started from that copy, which takes the other one
// out of the in-sync set.
func (m *Manager) planKeepCopy(r request) (*plan, error) {
	on := r.GetKeepCopy().GetOn()
	p, host, err := m.planForCopy(model.OrderDocument, "keep-copy", r.GetKeepCopy().GetVm(), on)
	if err != nil {
		return nil, err
	}
	if err := m.refuseShared(p, ""); err != nil {
		return nil, err
	}
	c := m.node.Pool().VM(p.order.VM)
	primary, _ := m.cfg.Inventory.Home(&c, c.Primary)
	if err := confirm(r, p); err != nil {
		return nil, err
	}
	if err := m.checkKeptCopy(p, &c, host, primary.Guest); err != nil {
		return nil, err
	}
	if err := m.requireProtocol(model.Protocol7, c.Homes, "treats a change from dom0 as corruption"); err != nil {
		return nil, err
	}
	other := m.node.MemberName(c.Homes.Other(host))
	p.order = m.node.Write(volume.KeptCopyKey(c.VM), volume.KeptCopy{Host: host, Gen: c.Gen})
	p.unconditional = true // the document names the generation that it applies to
	p.action = fmt.Sprintf("keep the copy of %s on %s", p.vm, on)
	p.consequence = fmt.Sprintf("%s will run from its copy on %s, as it is now. "+
		"The copy on %s will be overwritten, and data that only it has is LOST.", p.vm, on, other)
	p.result = fmt.Sprintf("%s runs from its copy on %s. The copy on %s is overwritten by a resync.", p.vm, on, other)
	if !primary.Guest {
		p.followUp = func(ctx context.Context) error { return m.startFromCopy(ctx, &c, host) }
	}
	return p, nil
}

// checkKeptCopy returns why the copy on a host cannot be chosen, or nil. running says that the VM has a guest.
func (m *Manager) checkKeptCopy(p *plan, c *pool.Config, host model.NodeID, running bool) error {
	on, changed := m.node.MemberName(host), m.cfg.Status.ChangedOn(c)
	switch _, answered := m.cfg.Inventory.Home(c, host); {
	case !c.Homes.Has(host):
		return refuse(model.CodeInvalid, fmt.Sprintf("%s has no copy of %s.", on, p.vm), api.Command("status", p.vm))
	case !answered || !m.heard().Has(host):
		return refuse(model.CodeNoAnswer, on+" does not respond.", p.command+" --when-ready")
	case running && c.Off:
		return refuse(model.CodeBusy, p.vm+" is still shutting down.", p.command+" --when-ready")
	case !changed.Has(host) && !c.InSync.Has(host):
		return refuse(model.CodeInvalid, fmt.Sprintf("The copy of %s on %s is out of date, and was not changed from dom0.", p.vm, on),
			api.Command("force-start", p.vm, "--on", on))
	case running && changed.Has(host):
		return refuse(model.CodeInvalid, p.vm+" is running from its other copy. Stop it first. What it has written there will be lost.",
			api.Command("stop", p.vm))
	case running && changed.Empty():
		return refuse(model.CodeInvalid, p.vm+" is running, and no copy of it was changed from dom0.", api.Command("status", p.vm))
	}
	return nil
}

// startFromCopy starts a VM from the copy on a host. It must not be called in the loop.
func (m *Manager) startFromCopy(ctx context.Context, c *pool.Config, host model.NodeID) error {
	if c.Off && host != c.Primary { // the engine moves no VM that is off; both copies stay closed meanwhile
		if err := m.node.Commit(ctx, model.Order{Kind: model.OrderStart, VM: c.VM, Expect: c.Gen}); err != nil {
			return err
		}
		deadline := time.Now().Add(cluster.CallTimeout)
		for m.cfg.Inventory.AskHomes(ctx, c, model.Nodes(host), false)[host].Gen <= c.Gen {
			if time.Now().After(deadline) || !m.node.Sleep(hostPoll) {
				return errors.New("its host does not respond")
			}
		}
	}
	return m.node.Commit(ctx, model.Order{Kind: model.OrderForceStart, VM: c.VM, Node: host})
}
