package manage

import (
	"context"
	"fmt"

	"holdfast/engine/model"
	v1 "holdfast/xen/api/holdfast/v1"
)

func (m *Manager) inspectMoveCopy(ctx context.Context, r request) (planner, error) {
	hosts, err := m.survey(ctx, r.GetMoveCopy().GetVm(), "")
	return func(r request) (*plan, error) { return m.planMoveCopy(r.GetMoveCopy(), hosts) }, err
}

// planMoveCopy plans to have another host keep a VM's second copy.
func (m *Manager) planMoveCopy(r *v1.MoveCopy, hosts survey) (*plan, error) {
	p, err := m.planForVM(model.OrderReplaceHome, "move-copy", r.GetVm())
	if err != nil {
		return nil, err
	}
	from, err := m.findHost(r.From)
	if err != nil {
		return nil, err
	}
	to, err := m.findHost(r.To)
	if err != nil {
		return nil, err
	}
	p.order.Node, p.order.Homes = from, model.Nodes(to)
	p.command += " --from " + r.From + " --to " + r.To
	p.action = fmt.Sprintf("move the second copy of %s from %s to %s", p.vm, r.From, r.To)
	p.result = fmt.Sprintf("The second copy of %s is now on %s.", p.vm, r.To)
	if c := m.node.Pool().VM(p.order.VM); !c.Homes.Has(to) {
		return p, m.admit(p, hosts, c.Level, to)
	}
	return p, nil
}
