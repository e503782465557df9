package manage

import "holdfast/engine/model"

func planClear(request) (*plan, error) {
	return &plan{
		order: model.Order{Kind: model.OrderClear}, command: "holdfast clear",
		action: "put everything back into service", result: "All components that had failed too often are back in service.",
	}, nil
}
