package manage

import (
	"cmp"
	"context"
	"fmt"

	"holdfast/engine/model"
	"holdfast/engine/pool"
	"holdfast/xen/api"
	"holdfast/xen/internal/base/refusal"
	"holdfast/xen/internal/core/events"
	"holdfast/xen/internal/pool/activity"
	"holdfast/xen/internal/vm/guest"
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
			p.warning += m.warnOfMaintenance(p.order.VM)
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
	p, err := m.planForVM(model.OrderStart, "start", r.GetStart().GetVm())
	if err != nil {
		return nil, err
	}
	p.action, p.result = "switch "+p.vm+" on", p.vm+" is switched on and starting."
	c := m.node.Pool().VM(p.order.VM)
	if !c.Off {
		return p, nil // the engine says so
	}
	if err := m.checkNoSilentGuest(&c, m.heard()); err != nil {
		return nil, err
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
		answers := m.cfg.Inventory.AskHomes(ctx, &c, homes&model.Nodes(c.Primary), false)
		var answered model.NodeSet
		for host := range answers {
			answered = answered.With(host)
		}
		m.awaitChecks(ctx, &c, homes)
		refusal, err := inLoop(m.node, func() error { // the checks may have taken long
			busy := refusalOf(m.cfg.Activity.Check(activity.Request{Command: "start", VM: c.VM}))
			return cmp.Or(busy, m.checkNoSilentGuest(&c, answered), m.checkStart(&c))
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

// checkNoSilentGuest refuses a start that would let the other home replace a guest which may still be shutting down, unless the stop
// has allowed that guest no time. Without such a home, the VM waits for its host, where the engine waits for the guest.
func (m *core) checkNoSilentGuest(c *pool.Config, answering model.NodeSet) error {
	var stop guest.ShutdownTime
	m.node.Read(guest.ShutdownTimeKey(c.VM), &stop)
	mayPowerOff := stop.Seconds != nil && *stop.Seconds == 0
	canFailOver := !c.InSync.Without(c.Primary).Empty()
	if answering.Has(c.Primary) || !m.cfg.Inventory.LastSeenShuttingDown(c) || !canFailOver || mayPowerOff {
		return nil
	}
	const text = "%s was still shutting down when %s stopped answering. Wait until %[2]s is back, or let the guest be powered off, as in a power cut."
	vm := m.node.VMName(c.VM)
	return refuse(model.CodeBusy, fmt.Sprintf(text, vm, m.node.MemberName(c.Primary)), api.Command("stop", vm, "--timeout", "0"))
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
	if c := m.node.Pool().VM(p.order.VM); c.Level == model.LevelNone || c.Shared {
		return p.vm + " boots."
	}
	return p.vm + " boots, and has one copy until its other host is in sync."
}
