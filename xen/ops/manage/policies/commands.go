// Package policies has the commands that edit the pool's policies, backup schedules and settings.
package policies

import (
	"holdfast/xen/api"
	"holdfast/xen/core/node"
	"holdfast/xen/ops/manage/admission"
	"holdfast/xen/ops/manage/runner"
	"holdfast/xen/pool/backup"
	"holdfast/xen/pool/cluster"
	"holdfast/xen/pool/placement"
)

// Config has the parts of the daemon that this package uses.
type Config struct {
	Cluster      *cluster.Cluster
	Placement    *placement.Controller
	Destinations *backup.Registry
}

// Commands inspects and plans the commands of this family.
type Commands struct {
	*runner.Core
	cfg       Config
	node      *node.Node
	runner    *runner.Runner
	admission *admission.Checker
}

// New returns the family.
func New(r *runner.Runner, cfg Config, admission *admission.Checker) *Commands {
	return &Commands{Core: r.Core, cfg: cfg, node: r.Node(), runner: r, admission: admission}
}

// Table returns the row of each command, by the name of its field in DoRequest.order.
func (m *Commands) Table() map[string]runner.Command {
	return map[string]runner.Command{
		"set": {
			Role: api.Operator, AdminIf: m.maySetHost, Line: setLine, Obstacle: m.refuseUnknownName,
			Inspect: m.inspectSet, Impact: policyImpact,
		},
		"apart":    {Role: api.Operator, Inspect: m.inspectApart, Impact: policyImpact},
		"apply":    {Role: api.Admin, Line: applyLine, Inspect: m.inspectApply, Impact: policyImpact},
		"place":    {Role: api.Operator, Inspect: m.admission.InspectPlace},
		"settings": {Role: api.Admin, Line: runner.Typed("settings KEY=VALUE"), Plan: m.planSettings, Impact: runner.Says(runner.NoImpact)},
		"mute":     {Role: api.Operator, Plan: m.planMute, Impact: runner.Says(runner.NoImpact)},
	}
}
