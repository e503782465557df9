package moves

import (
	"context"
	"fmt"

	"holdfast/engine/model"
	"holdfast/xen/api"
	"holdfast/xen/api/refusal"
	"holdfast/xen/ops/manage/protect"
	"holdfast/xen/ops/manage/runner"
	"holdfast/xen/vm/guestconfig"
)

// For a VM on shared storage, move-copy replaces the host that stands by. The new one gets the checks and the confirmation of protect.
// The command runs on the VM's host, whose disks are the ones that the new host has to see.

func (m *Commands) movesSharedVM(r runner.Request) bool {
	return m.node.Pool().VM(m.node.FindVM(r.GetMoveCopy().GetVm())).Shared
}

func (m *Commands) hostOfSharedMove(r runner.Request) string {
	if !m.movesSharedVM(r) {
		return ""
	}
	return m.HostOfRunning(r)
}

// askAboutSharedVM returns no reports for a VM with mirrored disks. It must not be called in the loop.
func (m *Commands) askAboutSharedVM(ctx context.Context, vm string) (protect.SharedReports, error) {
	spec, err := runner.InLoop(m.node, func() *guestconfig.Spec {
		definition, _ := m.node.Definition(m.node.FindVM(vm))
		if definition.Shared == nil {
			return nil
		}
		spec, _ := m.cfg.Toolstack.Parse(definition) // the planner reports the error
		return spec
	})
	if spec == nil {
		return nil, err
	}
	return m.protect.AskAboutSharedDisks(ctx, spec)
}

// planSharedMove completes the plan of a move-copy for a VM on shared storage.
func (m *Commands) planSharedMove(r runner.Request, p *runner.Plan, reports protect.SharedReports) error {
	c, to := m.node.Pool().VM(p.EngineCommand.VM), p.EngineCommand.Homes.First()
	from, successor := m.node.MemberName(p.EngineCommand.Node), m.node.MemberName(to)
	if r.Force {
		p.Command += " --force"
	}
	p.EngineCommand.Shared = true
	switch {
	case c.Off:
		return runner.Refuse(model.CodeOff, p.VM+" is switched off, and its hosts can change only while it runs.", api.Command("start", p.VM))
	case c.Primary != m.node.Self():
		return m.Explain(p, model.CodeNotHere, "")
	case c.Primary == p.EngineCommand.Node:
		return runner.Refuse(model.CodeInvalid, fmt.Sprintf("%s runs on %s. Move it to its other host first.", p.VM, from), api.Command("migrate", p.VM))
	}
	if err := m.Precheck(p); err != nil {
		return err
	}
	if err := m.admitSharedHost(p, reports, to, r.Force); err != nil {
		return err
	}
	p.Action = fmt.Sprintf("make %s the other host of %s in place of %s", successor, p.VM, from)
	p.Result = fmt.Sprintf("%s is now the other host of %s.", successor, p.VM)
	p.Consequence, p.Impact = m.protect.DescribeFencing(p.VM, to), runner.NoImpact
	return protect.ConfirmFencing(r, p)
}

// admitSharedHost refuses a host that could not take a VM on shared storage over from this one safely.
func (m *Commands) admitSharedHost(p *runner.Plan, reports protect.SharedReports, host model.NodeID, force bool) error {
	for _, id := range []model.NodeID{m.node.Self(), host} {
		if err := m.protect.CheckSharedHost(p, reports, id); err != nil {
			return err
		}
	}
	if err := m.protect.CheckPatience(reports); err != nil {
		return err
	}
	if reports[host].Runs {
		text := fmt.Sprintf("A domain %s exists on %s. Shut it down there first.", p.VM, m.node.MemberName(host))
		return runner.RefuseAs(refusal.UnmanagedDomain, text, "xl shutdown "+p.VM)
	}
	definition, _ := m.node.Definition(p.EngineCommand.VM)
	spec, err := m.cfg.Toolstack.Parse(definition)
	if err != nil {
		return runner.Inadmissible(err)
	}
	if err := m.protect.CheckSameDisks(spec, reports, host, force); err != nil {
		return err
	}
	for _, disk := range definition.Shared.Disks {
		if user := m.protect.UserOf(disk, model.Nodes(host), p.EngineCommand.VM); user != "" {
			return runner.Inadmissible(fmt.Errorf("%s has its disk on %s on %s", user, disk.Path, m.node.MemberName(host)))
		}
	}
	return nil
}
