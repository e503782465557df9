package manage

import (
	"context"

	"holdfast/engine/model"
	"holdfast/xen/internal/core/events"
)

const clearImpact = "Running VMs notice nothing but a resync of disks that were out of service. VMs that were out of service boot."

func (m *core) planClear(request) (*plan, error) {
	p := &plan{
		order: model.Order{Kind: model.OrderClear}, command: "holdfast clear",
		action: "put everything back into service", result: "All components that had failed too often are back in service.",
	}
	changes := m.cfg.Overrides.Open()
	if len(changes) == 0 {
		return p, nil
	}
	var vms []string
	for _, change := range changes {
		vms = append(vms, change.Name)
	}
	p.action += ", and accept what an override did to " + events.List(vms)
	p.result += " What an override did to " + events.List(vms) + " is accepted."
	p.followUp = func(ctx context.Context) error { return m.cfg.Overrides.Close(ctx, changes) }
	return p, nil
}
