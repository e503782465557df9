package certify

import "holdfast/xen/testbed/campaign"

type (
	// PlanRunner runs random plans of faults and operators' commands on real daemons, in virtual time.
	PlanRunner = campaign.Runner
	// PlanShell is what a command in such a plan has of its machine.
	PlanShell = campaign.Shell
	// PlanResult is what came of a plan.
	PlanResult = campaign.Result
	// Plan is a pool, and what happens to it.
	Plan = campaign.Plan
)
