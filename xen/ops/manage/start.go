package manage

import (
	"cmp"
	"context"
	"fmt"

	"holdfast/engine/model"
	"holdfast/engine/pool"
	"holdfast/xen/api"
	"holdfast/xen/api/refusal"
	"holdfast/xen/core/events"
	"holdfast/xen/pool/activity"
)

// powerCommands switch VMs on and off.
type powerCommands struct {
	*core
	config *configCommands
}

func (m *powerCommands) inspectStart(ctx context.Context, r request) (planner, error) {
	if refusal := m.config.refuseStartHere(ctx, r.GetStart().GetVm()); refusal != nil {
		return failing(refusal), nil
	}
	if r.DryRun || r.NoWait { // a start that may wait checks the copies itself, without a time limit
		m.checkCopies(ctx, r.GetStart().GetVm())
	}
	return func(r request) (*plan, error) {
		p, err := m.planStart(r)
		if err == nil {
			p.warning += m.warnOfMaintenance(p.engineCommand.VM)
		}
		return p, err
	}, nil
}

// warnOfMaintenance returns a sentence if a VM can boot only on hosts that an operator may be about to switch off.
func (m *powerCommands) warnOfMaintenance(id model.VMID) string {
	c := m.node.Pool().VM(id)
	candidates := c.InSync & m.heard()
	inService := candidates &^ m.node.Members().Maintenance
	if !c.Off || candidates.Empty() || !inService.Empty() {
		return ""
	}
	return fmt.Sprintf(" It has no host outside maintenance, so do not switch %s off.", events.List(m.node.MemberNames(candidates)))
}

// planStart plans to switch a VM on, after its hosts have checked their copies for changes from dom0.
func (m *powerCommands) planStart(r request) (*plan, error) {
	p, err := m.planForVM(model.CommandStart, "start", r.GetStart().GetVm())
	if err != nil {
		return nil, err
	}
	p.action, p.result = "switch "+p.vm+" on", p.vm+" is switched on and starting."
	c := m.node.Pool().VM(p.engineCommand.VM)
	if !c.Off {
		return p, nil // the engine says so
	}
	if r.DryRun || r.NoWait { // inspect has had the copies checked
		if err := m.checkStart(&c); err != nil {
			return nil, err
		}
	}
	homes := c.Homes & m.heard() // one that is down checks its copy when it returns
	p.prepare = func(ctx context.Context) error {
		if err := m.awaitShutdown(ctx, &c); err != nil {
			return err
		}
		m.awaitChecks(ctx, &c, homes)
		refusal, err := inLoop(m.node, func() error { // the checks may have taken long
			return cmp.Or(refusalOf(m.cfg.Activity.Check(activity.Request{Command: "start", VM: c.VM})), m.checkStart(&c))
		})
		return cmp.Or(err, refusal)
	}
	m.config.startWithPending(p, &c)
	return p, nil
}

// checkStart returns why a VM that is off must not be started now, or nil.
func (m *core) checkStart(c *pool.Config) error {
	if err := m.checkNoUnmanagedDomain(c); err != nil {
		return err
	}
	if hosts := m.cfg.Status.ChangedOn(c); !hosts.Empty() {
		return refuseAs(refusal.DiskChanged, m.cfg.Status.DescribeChangedDisk(c, hosts), api.Command("keep-copy", m.node.VMName(c.VM), "--on")+" HOST")
	}
	return nil
}

func (m *core) checkNoUnmanagedDomain(c *pool.Config) error {
	vm, hosts := m.node.VMName(c.VM), m.cfg.Status.UnmanagedOn(c.VM)&m.heard()
	if hosts.Empty() {
		return nil
	}
	return refuseAs(refusal.UnmanagedDomain, fmt.Sprintf("A domain %s that Holdfast did not start is running on %s. Shut it down there first.",
		vm, events.List(m.node.MemberNames(hosts))), "xl shutdown "+vm)
}

func (m *core) startImpact(_ request, p *plan) string {
	if c := m.node.Pool().VM(p.engineCommand.VM); c.Level == model.LevelNone || c.Shared {
		return p.vm + " boots."
	}
	return p.vm + " boots, and has one copy until its other host is in sync."
}
