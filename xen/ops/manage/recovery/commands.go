// Package recovery has the commands for recovery copies: adding, removing and testing one, failover to it, and failback.
package recovery

import (
	"holdfast/xen/api"
	"holdfast/xen/core/node"
	"holdfast/xen/observe/status"
	"holdfast/xen/ops/manage/admission"
	"holdfast/xen/ops/manage/runner"
	"holdfast/xen/pool/cluster"
	"holdfast/xen/vm/guestconfig"
)

// Config has the parts of the daemon that this package uses.
type Config struct {
	Toolstack guestconfig.Toolstack
	Cluster   *cluster.Cluster
	Status    *status.Reporter
}

// Commands inspects and plans the commands of this family.
type Commands struct {
	*runner.Core
	cfg       Config
	node      *node.Node
	admission *admission.Checker
}

// New returns the family.
func New(r *runner.Runner, cfg Config, admission *admission.Checker) *Commands {
	return &Commands{Core: r.Core, cfg: cfg, node: r.Node(), admission: admission}
}

// Table returns the row of each command, by the name of its field in DoRequest.order.
func (m *Commands) Table() map[string]runner.Command {
	return map[string]runner.Command{
		"add_recovery": {
			Role: api.Operator, AdminIf: mapsBridges, Line: addRecoveryLine,
			Inspect: m.inspectAddRecovery, Impact: runner.Says(addRecoveryImpact),
		},
		"remove_recovery": {Role: api.Admin, Line: runner.Typed("recovery remove {vm}"), Plan: m.planRemoveRecovery, Impact: runner.Says(runner.NoImpact)},
		"test_recovery":   {Role: api.Operator, Plan: m.planTestRecovery, Impact: runner.Says(runner.NoImpact)},
		"fail_over":       {Role: api.Admin, Line: runner.Typed("recovery start {vm}"), Confirm: runner.Confirm, Inspect: m.inspectFailOver},
		"fail_back":       {Role: api.Operator, Inspect: m.inspectFailBack, Impact: m.failBackImpact},
	}
}
