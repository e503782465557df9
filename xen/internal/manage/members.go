package manage

import "holdfast/engine/model"

// These commands need nothing but the engine's order.

func (m *Manager) planMaintain(r request) (*plan, error) {
	p, err := m.planForMember(model.OrderMaintain, "maintain", r.GetMaintain().GetMember())
	if err != nil {
		return nil, err
	}
	p.action, p.result = "put "+p.member+" into maintenance", p.member+" is in maintenance. Its VMs are migrated away where possible."
	return p, nil
}

func (m *Manager) planResume(r request) (*plan, error) {
	p, err := m.planForMember(model.OrderResume, "resume", r.GetResume().GetMember())
	if err != nil {
		return nil, err
	}
	p.action, p.result = "put "+p.member+" back into service", p.member+" is back in service."
	return p, nil
}

func (m *Manager) planLeave(r request) (*plan, error) {
	p, err := m.planForMember(model.OrderLeave, "leave", r.GetLeave().GetMember())
	if err != nil {
		return nil, err
	}
	p.action, p.result = "remove "+p.member+" from the pool", p.member+" leaves the pool as soon as no other member needs it."
	return p, nil
}

func planClear(request) (*plan, error) {
	return &plan{
		order: model.Order{Kind: model.OrderClear}, command: "holdfast clear",
		action: "put everything back into service", result: "All components that had failed too often are back in service.",
	}, nil
}
