// Package forget has the commands that remove a VM from the pool: forget, which keeps its disks, and delete.
package forget

import (
	"holdfast/xen/api"
	"holdfast/xen/core/node"
	"holdfast/xen/observe/status"
	"holdfast/xen/ops/manage/runner"
	"holdfast/xen/pool/cluster"
	"holdfast/xen/pool/inventory"
	"holdfast/xen/pool/placement"
	"holdfast/xen/vm/volume"
)

// Config has the parts of the daemon that this package uses.
type Config struct {
	Volumes   *volume.Store
	Cluster   *cluster.Cluster
	Inventory *inventory.Inventory
	Placement *placement.Controller
	Status    *status.Reporter
}

// Commands inspects and plans the commands of this family.
type Commands struct {
	*runner.Core
	cfg  Config
	node *node.Node
}

// New returns the family.
func New(r *runner.Runner, cfg Config) *Commands {
	return &Commands{Core: r.Core, cfg: cfg, node: r.Node()}
}

// Register answers the calls of other members.
func (m *Commands) Register(c *cluster.Cluster) {
	cluster.Handle(c, methodReleased, m.answerReleased)
	cluster.Handle(c, methodDelete, m.answerDelete)
}

// Table returns the row of each command, by the name of its field in DoRequest.order.
func (m *Commands) Table() map[string]runner.Command {
	return map[string]runner.Command{
		"delete_vm": {Role: api.Admin, Line: runner.Typed("delete {vm}"), Confirm: runner.Confirm, Plan: m.planDelete},
		"forget":    {Role: api.Admin, Line: runner.Typed("forget {vm}"), Confirm: runner.Confirm, Inspect: m.inspectForget, Impact: runner.Says(forgetImpact)},
	}
}
