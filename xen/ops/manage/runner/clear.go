package runner

import (
	"context"
	"slices"

	"holdfast/engine/model"
	"holdfast/xen/core/events"
)

const ClearImpact = "Running VMs notice nothing but a resync of disks that were out of service. VMs that were out of service boot."

func (m *Core) PlanClear(Request) (*Plan, error) {
	p := &Plan{
		EngineCommand: model.Command{Kind: model.CommandClear}, Command: "holdfast clear",
		Action: "put everything back into service", Result: "All components that had failed too often are back in service.",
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
	p.Action += ", and accept what " + effect
	p.Result += " What " + effect + " is accepted."
	p.FollowUp = func(ctx context.Context) error { return m.cfg.Overrides.Close(ctx, changes) }
	return p, nil
}
