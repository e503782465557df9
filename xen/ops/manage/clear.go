package manage

import (
	"context"
	"slices"

	"holdfast/engine/model"
	"holdfast/xen/core/events"
)

const clearImpact = "Running VMs notice nothing but a resync of disks that were out of service. VMs that were out of service boot."

func (m *core) planClear(request) (*plan, error) {
	p := &plan{
		engineCommand: model.Command{Kind: model.CommandClear}, command: "holdfast clear",
		action: "put everything back into service", result: "All components that had failed too often are back in service.",
	}
	changes := m.cfg.Overrides.Open()
	if len(changes) == 0 {
		return p, nil
	}
	var vms, causes []string
	for _, change := range changes {
		vms = append(vms, change.Name)
		if !slices.Contains(causes, change.Cause()) {
			causes = append(causes, change.Cause())
		}
	}
	effect := events.List(causes) + " did to " + events.List(vms)
	p.action += ", and accept what " + effect
	p.result += " What " + effect + " is accepted."
	p.followUp = func(ctx context.Context) error { return m.cfg.Overrides.Close(ctx, changes) }
	return p, nil
}
