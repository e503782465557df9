package manage

import "holdfast/engine/model"

// These commands need nothing but the engine's order.

func (m *Manager) planMaintain(r request) (*plan, error) {
	p, err := m.planForMember(model.OrderMaintain, "maintain", r.GetMaintain().GetMember())
	if err != nil {
		return nil, err
	}
	p.action, p.result = "put "+p.member+" into maintenance", p.member+" is in maintenance: its VMs move away if they can."
	return p, nil
}

func (m *Manager) planResume(r request) (*plan, error) {
	p, err := m.planForMember(model.OrderResume, "resume", r.GetResume().GetMember())
	if err != nil {
		return nil, err
	}
	p.action, p.result = "use "+p.member+" again", p.member+" is in use again."
	return p, nil
}

func (m *Manager) planLeave(r request) (*plan, error) {
	p, err := m.planForMember(model.OrderLeave, "leave", r.GetLeave().GetMember())
	if err != nil {
		return nil, err
	}
	p.action, p.result = "let "+p.member+" leave the pool", p.member+" leaves the pool as soon as nothing is left there that others need."
	return p, nil
}

func planClear(request) (*plan, error) {
	return &plan{
		order: model.Order{Kind: model.OrderClear}, command: "holdfast clear",
		action: "put everything back into service", result: "Everything that had failed too often is in service again.",
	}, nil
}
