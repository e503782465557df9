package manage

import (
	"context"
	"fmt"

	"holdfast/engine/model"
	"holdfast/xen/api"
	v1 "holdfast/xen/api/holdfast/v1"
)

// moveCommands move VMs and their copies, one at a time or all those of a host.
type moveCommands struct {
	*core
	admission *admission
}

// planMigrate plans to have a VM run on its other host.
func (m *moveCommands) planMigrate(r request) (*plan, error) {
	p, err := m.planForVM(model.OrderMigrate, "migrate", r.GetMigrate().GetVm())
	if err != nil {
		return nil, err
	}
	c := m.node.Pool().VM(p.order.VM)
	to := c.Homes.Other(c.Primary)
	if named := r.GetMigrate().GetTo(); named != "" {
		switch to, err = m.findHost(named); {
		case err != nil:
			return nil, err
		case to == c.Primary && !c.Off:
			return nil, answerError{p.answer(v1.DoResponse_DONE, fmt.Sprintf("%s is already on %s.", p.vm, named))}
		case !c.Homes.Has(to):
			return nil, refuse(model.CodeInvalid, fmt.Sprintf("%s has no copy on %s.", p.vm, named), api.Command("status", p.vm))
		}
		p.command = api.Command("migrate", p.vm, "--to", named)
	}
	if err := m.refuseUnbootable(&c, to); err != nil {
		return nil, err
	}
	p.followUp = func(ctx context.Context) error { return m.awaitGuest(ctx, c.VM, to) }
	if c.Shared {
		p.order.Kind = model.OrderHandOver
	}
	p.order.Node = to // so that the same command, given twice at once, does not move it back
	p.action, p.result = "move "+p.vm+" to its other host", p.vm+" now runs on its other host."
	if name := m.node.MemberName(to); name != "" {
		p.action, p.result = fmt.Sprintf("move %s to %s", p.vm, name), fmt.Sprintf("%s now runs on %s.", p.vm, name)
	}
	return p, nil
}

func (m *moveCommands) migrateImpact(_ request, p *plan) string {
	vm, c, host := p.vm, m.node.Pool().VM(p.order.VM), m.node.MemberName(p.order.Node)
	switch {
	case c.Level == model.LevelFT:
		return fmt.Sprintf("%s pauses briefly and continues on %s, and its clients keep their connections. It then has one copy for a while.", vm, host)
	case c.Shared:
		return fmt.Sprintf("%s is stopped without a shutdown and booted on %s. Its clients lose their connections.", vm, host)
	}
	return fmt.Sprintf("%s is stopped without a shutdown and booted on %s, as after a power cut. Its clients lose their connections. "+
		"At level ft it would only pause.", vm, host)
}
