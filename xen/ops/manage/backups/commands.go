// Package backups has the commands that read or replace the whole of a VM's disks: backups and their destinations, snapshots, restores
// and clones.
package backups

import (
	"holdfast/xen/api"
	"holdfast/xen/core/events"
	"holdfast/xen/core/metrics"
	"holdfast/xen/core/node"
	"holdfast/xen/observe/status"
	"holdfast/xen/ops/machines"
	"holdfast/xen/ops/manage/imports"
	"holdfast/xen/ops/manage/runner"
	"holdfast/xen/pool/activity"
	"holdfast/xen/pool/backup"
	"holdfast/xen/pool/cluster"
	"holdfast/xen/pool/copies"
	"holdfast/xen/pool/inventory"
	"holdfast/xen/pool/placement"
	"holdfast/xen/pool/snapshots"
	"holdfast/xen/vm/guest"
	"holdfast/xen/vm/guestconfig"
	"holdfast/xen/vm/volume"
)

// Config has the parts of the daemon that this package uses.
type Config struct {
	Events       *events.Log
	Metrics      *metrics.Set
	Toolstack    guestconfig.Toolstack
	Volumes      *volume.Store
	Guests       *guest.Host
	Copies       *copies.Keeper
	Cluster      *cluster.Cluster
	Inventory    *inventory.Inventory
	Placement    *placement.Controller
	Status       *status.Reporter
	Snapshots    *snapshots.Keeper
	Activity     *activity.Tracker
	Machines     *machines.Service
	Backups      *backup.Scheduler
	Destinations *backup.Registry
}

// Commands inspects and plans the commands of this family.
type Commands struct {
	*runner.Core
	cfg     Config
	node    *node.Node
	runner  *runner.Runner
	imports *imports.Commands
}

// New returns the family.
func New(r *runner.Runner, cfg Config, imports *imports.Commands) *Commands {
	return &Commands{Core: r.Core, cfg: cfg, node: r.Node(), runner: r, imports: imports}
}

// Register answers the calls of other members.
func (m *Commands) Register(c *cluster.Cluster) {
	cluster.HandleStream(c, streamBackup, m.serveBackup)
}

// Table returns the row of each command, by the name of its field in DoRequest.order.
func (m *Commands) Table() map[string]runner.Command {
	return map[string]runner.Command{
		"clone_vm": {
			Role: api.Admin, Line: cloneLine, Forward: m.hostOfClone, Form: runner.FormOfClone, Inspect: m.OfNewestCopy(m.inspectClone),
		},
		"backup": {
			Role: api.Admin, Line: runner.Typed("backup {vm} FILE"), Forward: m.hostOfBackup, Inspect: m.OfNewestCopy(m.inspectBackup),
		},
		"restore": {Role: api.Admin, Line: runner.Typed("restore {vm} FILE"), Confirm: runner.Confirm, Inspect: m.inspectRestore},
		"revert_snapshot": {
			Role: api.Admin, Line: revertLine, Forward: m.hostOfRevert, Confirm: runner.Confirm, Inspect: m.OfKnownVM(m.inspectRevert),
		},
		"store_backup": {
			Role: api.Operator, Forward: m.hostOfBackup, Inspect: m.OfKnownVM(m.OfNewestCopy(m.inspectStoreBackup)),
			Impact: runner.Says("{vm} is not interrupted. Its disks may be slower meanwhile."),
		},
		"restore_backup": {
			Role: api.Admin, Line: restoreBackupLine, Locate: m.locateBackup, Confirm: confirmInPlace, Form: runner.FormOfRestoreBackup,
			Inspect: m.inspectRestoreBackup,
		},
		"set_destination": {Role: api.Admin, Line: destinationLine, Inspect: m.inspectSetDestination, Impact: runner.Says(runner.NoImpact)},
		"add_backup_key":  {Role: api.Admin, Line: keyLine, Plan: m.planAddKey, Impact: runner.Says(runner.NoImpact)},
		"take_snapshot": {
			Role: api.Operator, Forward: m.hostOfBackup, Inspect: m.OfKnownVM(m.OfNewestCopy(m.inspectTakeSnapshot)),
		},
		"delete_snapshot": {
			Role: api.Admin, Line: deleteSnapshotLine, Confirm: runner.Confirm, Plan: m.planDeleteSnapshot, Impact: runner.Says(runner.NoImpact),
		},
	}
}
