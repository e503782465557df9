package manage

import (
	"context"
	"fmt"

	"holdfast/engine/model"
	"holdfast/xen/api"
	"holdfast/xen/api/refusal"
	"holdfast/xen/vm/guestconfig"
)

// For a VM on shared storage, move-copy replaces the host that stands by. The new one gets the checks and the confirmation of protect.
// The command runs on the VM's host, whose disks are the ones that the new host has to see.

func (m *moveCommands) movesSharedVM(r request) bool {
	return m.node.Pool().VM(m.node.FindVM(r.GetMoveCopy().GetVm())).Shared
}

func (m *moveCommands) hostOfSharedMove(r request) string {
	if !m.movesSharedVM(r) {
		return ""
	}
	return m.hostOfRunning(r)
}

// askAboutSharedVM returns no reports for a VM with mirrored disks. It must not be called in the loop.
func (m *moveCommands) askAboutSharedVM(ctx context.Context, vm string) (sharedReports, error) {
	spec, err := inLoop(m.node, func() *guestconfig.Spec {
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
	return m.protect.askAboutSharedDisks(ctx, spec)
}

// planSharedMove completes the plan of a move-copy for a VM on shared storage.
func (m *moveCommands) planSharedMove(r request, p *plan, reports sharedReports) error {
	c, to := m.node.Pool().VM(p.engineCommand.VM), p.engineCommand.Homes.First()
	from, successor := m.node.MemberName(p.engineCommand.Node), m.node.MemberName(to)
	if r.Force {
		p.command += " --force"
	}
	p.engineCommand.Shared = true
	switch {
	case c.Off:
		return refuse(model.CodeOff, p.vm+" is switched off, and its hosts can change only while it runs.", api.Command("start", p.vm))
	case c.Primary != m.node.Self():
		return m.explain(p, model.CodeNotHere, "")
	case c.Primary == p.engineCommand.Node:
		return refuse(model.CodeInvalid, fmt.Sprintf("%s runs on %s. Move it to its other host first.", p.vm, from), api.Command("migrate", p.vm))
	}
	if err := m.precheck(p); err != nil {
		return err
	}
	if err := m.admitSharedHost(p, reports, to, r.Force); err != nil {
		return err
	}
	p.action = fmt.Sprintf("make %s the other host of %s in place of %s", successor, p.vm, from)
	p.result = fmt.Sprintf("%s is now the other host of %s.", successor, p.vm)
	p.consequence, p.impact = m.protect.describeFencing(p.vm, to), noImpact
	return confirmFencing(r, p)
}

// admitSharedHost refuses a host that could not take a VM on shared storage over from this one safely.
func (m *moveCommands) admitSharedHost(p *plan, reports sharedReports, host model.NodeID, force bool) error {
	for _, id := range []model.NodeID{m.node.Self(), host} {
		if err := m.protect.checkSharedHost(p, reports, id); err != nil {
			return err
		}
	}
	if err := m.protect.checkPatience(reports); err != nil {
		return err
	}
	if reports[host].Runs {
		text := fmt.Sprintf("A domain %s exists on %s. Shut it down there first.", p.vm, m.node.MemberName(host))
		return refuseAs(refusal.UnmanagedDomain, text, "xl shutdown "+p.vm)
	}
	definition, _ := m.node.Definition(p.engineCommand.VM)
	spec, err := m.cfg.Toolstack.Parse(definition)
	if err != nil {
		return inadmissible(err)
	}
	if err := m.protect.checkSameDisks(spec, reports, host, force); err != nil {
		return err
	}
	for _, disk := range definition.Shared.Disks {
		if user := m.protect.userOf(disk, model.Nodes(host), p.engineCommand.VM); user != "" {
			return inadmissible(fmt.Errorf("%s has its disk on %s on %s", user, disk.Path, m.node.MemberName(host)))
		}
	}
	return nil
}
