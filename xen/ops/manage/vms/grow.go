package vms

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"holdfast/engine/model"
	"holdfast/xen/api"
	"holdfast/xen/hypervisor"
	"holdfast/xen/ops/manage/protect"
	"holdfast/xen/ops/manage/runner"
	"holdfast/xen/pool/cluster"
)

// growth is what the inspection of a grow command found.
type growth struct {
	vm       model.VMID
	revision uint64 // of the definition that disks were derived from
	disks    *hypervisor.Disks
	err      error // why there are no disks
}

const growImpact = "{vm} keeps running, and sees the larger disk. Its partitions and file systems are not enlarged."

// hostOfGrowth returns the host of the VM. If that does not respond, this member says why it cannot run the command. One without a
// disk is about the devices that the operator has enlarged on this host.
func (m *Commands) hostOfGrowth(r runner.Request) string {
	c := m.node.Pool().VM(m.node.FindVM(r.GetGrow().GetVm()))
	if r.GetGrow().GetDisk() != "" && (m.Heard().Has(c.Primary) || m.runner.WasForwarded(r)) {
		return m.node.MemberName(c.Primary)
	}
	return ""
}

// inspectGrow finds out the sizes that the disks are to have, for which it may open their devices.
func (m *Commands) inspectGrow(ctx context.Context, r runner.Request) (runner.Planner, error) {
	var g growth
	var definition hypervisor.Definition
	var homes model.NodeSet
	if err := m.node.Do(func() {
		g.vm = m.node.FindVM(r.GetGrow().GetVm())
		if m.node.Pool().VM(g.vm).Primary == m.node.Self() && m.HasVolume(g.vm) {
			definition, _ = m.node.Definition(g.vm)
			g.revision, homes = m.DefinitionRevision(g.vm), m.node.Pool().VM(g.vm).InSync&m.Heard()
		}
	}); err != nil {
		return nil, err
	}
	if definition.Disks != nil {
		g.disks, g.err = m.cfg.Volumes.Grown(definition, r.GetGrow().Disk, int64(r.GetGrow().Bytes))
		if g.err == nil {
			g.err = cmp.Or(m.cfg.Volumes.CheckGrowth(definition, g.disks), m.checkOtherDevices(ctx, homes.Other(m.node.Self()), g))
		}
	}
	return func(r runner.Request) (*runner.Plan, error) { return m.planGrow(r, g) }, nil
}

const methodCheckGrowth = "manage.check-growth"

// checkOtherDevices has a VM's other home call CheckGrowth. If that cannot be asked, the growth itself finds out. It must not be
// called in the loop.
func (m *Commands) checkOtherDevices(ctx context.Context, host model.NodeID, g growth) error {
	if host == model.NoNode {
		return nil
	}
	_, err := cluster.Ask[cluster.GrowRequest, struct{}](ctx, m.cfg.Cluster, host, methodCheckGrowth, &cluster.GrowRequest{VM: g.vm, Disks: g.disks}, 0)
	objection, is := errors.AsType[cluster.MethodError](err)
	if !is {
		return nil
	}
	refusal, err := runner.InLoop(m.node, func() error {
		return fmt.Errorf("host %s cannot grow the disks of %s: %w", m.node.MemberName(host), m.node.VMName(g.vm), objection)
	})
	return cmp.Or(err, refusal)
}

// answerCheckGrowth is the other side of checkOtherDevices.
func (m *Commands) answerCheckGrowth(_ context.Context, _ model.NodeID, q *cluster.GrowRequest) (*struct{}, error) {
	definition, err := runner.InLoop(m.node, func() hypervisor.Definition {
		definition, _ := m.node.Definition(q.VM)
		return definition
	})
	if err != nil || definition.Disks == nil || q.Disks == nil || len(q.Disks.All()) != len(definition.Disks.All()) {
		return &struct{}{}, err // its log is behind, or ahead
	}
	return &struct{}{}, m.cfg.Volumes.CheckGrowth(definition, q.Disks)
}

// planGrow plans to give a VM that runs on this host larger disks.
func (m *Commands) planGrow(r runner.Request, g growth) (*runner.Plan, error) {
	p, err := m.PlanForVM(model.CommandGrow, "grow", r.GetGrow().GetVm())
	if err == nil {
		err = m.RefuseShared(p, " Enlarge the disk on the storage.")
	}
	if err != nil {
		return nil, err
	}
	c := m.node.Pool().VM(p.EngineCommand.VM)
	definition, _ := m.node.Definition(c.VM)
	unchanged := func() bool { return c.VM == g.vm && m.DefinitionRevision(c.VM) == g.revision }
	switch {
	case c.Primary != m.node.Self():
		host := m.node.MemberName(c.Primary)
		return nil, runner.Refuse(model.CodeNotHere, fmt.Sprintf("%s is on %s. Run this command there.", p.VM, host), "").About(p.VM, host).Permanent()
	case definition.Disks == nil || !m.HasVolume(c.VM):
		return nil, runner.Refuse(model.CodeInvalid, "The pool mirrors no disk of "+p.VM+".", "")
	case c.Recovery != model.NoNode || !c.Former.Empty():
		text := fmt.Sprintf("The disks of %s cannot grow while it has a recovery copy. Remove that first, and add it again afterwards.", p.VM)
		return nil, runner.Refuse(model.CodeRecoveryCopy, text, api.Command("recovery", "remove", p.VM))
	case !unchanged():
		return nil, m.Explain(p, model.CodeChanged, "")
	case g.err != nil:
		return nil, m.Invalid(g.err)
	}
	definition.Disks = g.disks
	if err := protect.SetDefinition(&p.EngineCommand, definition); err != nil {
		return nil, m.Invalid(err)
	}
	if p.EngineCommand.Disk.Extents <= c.Disk.Extents {
		return nil, runner.Refuse(model.CodeInvalid, fmt.Sprintf("No disk of %s has grown by %d KiB or more. "+
			"Enlarge its device first, or specify a disk and its new size.", p.VM, g.disks.Extent>>10), p.Command+" xvda 20G")
	}
	p.Action, p.Result = "grow the disks of "+p.VM, p.VM+" now has the larger size."
	for host := range c.InSync.All() {
		name := m.node.MemberName(host)
		p.AlsoPrepare(func(ctx context.Context) error {
			if err := m.cfg.Inventory.PrepareGrowth(ctx, host, c.VM, g.disks); err != nil {
				return fmt.Errorf("host %s cannot grow the disks of %s: %w", name, p.VM, err)
			}
			return nil
		})
	}
	p.Renew = func(command *model.Command) bool {
		before := command.Expect
		command.Expect = m.node.Pool().VM(c.VM).Gen
		return command.Expect != before && unchanged()
	}
	return p, nil
}
