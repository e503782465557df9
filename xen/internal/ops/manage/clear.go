package manage

import "holdfast/engine/model"

const clearImpact = "Running VMs notice nothing but a resync of disks that were out of service. VMs that were out of service boot."

func planClear(request) (*plan, error) {
	return &plan{
		order: model.Order{Kind: model.OrderClear}, command: "holdfast clear",
		action: "put everything back into service", result: "All components that had failed too often are back in service.",
	}, nil
}
