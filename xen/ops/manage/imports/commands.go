// Package imports has the commands that make a VM with new disks, create and import, and cleans up after those that were left unfinished.
package imports

import (
	"holdfast/xen/api"
	"holdfast/xen/base/iolock"
	"holdfast/xen/core/events"
	"holdfast/xen/core/metrics"
	"holdfast/xen/core/node"
	"holdfast/xen/hypervisor"
	"holdfast/xen/ops/exports"
	"holdfast/xen/ops/manage/admission"
	"holdfast/xen/ops/manage/protect"
	"holdfast/xen/ops/manage/runner"
	"holdfast/xen/vm/guestconfig"
	"holdfast/xen/vm/volume"
)

// Config has the parts of the daemon that this package uses.
type Config struct {
	Events     *events.Log
	Metrics    *metrics.Set
	Toolstack  guestconfig.Toolstack
	Hypervisor hypervisor.Hypervisor // nil on a witness
	Volumes    *volume.Store
	Exports    *exports.Store
}

// Commands inspects and plans the commands of this family.
type Commands struct {
	*runner.Core
	cfg       Config
	node      *node.Node
	runner    *runner.Runner
	admission *admission.Checker
	protect   *protect.Commands

	mu      iolock.Mutex  // held while the state of an import is decided or changed
	created chan struct{} // wakes CleanUpImports; it has room for one
}

// New returns the family.
func New(r *runner.Runner, cfg Config, admission *admission.Checker, protect *protect.Commands) *Commands {
	return &Commands{Core: r.Core, cfg: cfg, node: r.Node(), runner: r, admission: admission, protect: protect, created: make(chan struct{}, 1)}
}

// Table returns the row of each command, by the name of its field in DoRequest.order.
func (m *Commands) Table() map[string]runner.Command {
	return map[string]runner.Command{
		"create_vm": {
			Role: api.Admin, Line: runner.Typed("create {vm}"), Forward: hostOfNewVM,
			Inspect: m.inspectCreate, Impact: runner.Says("{vm} boots. Other VMs notice nothing."),
		},
		"import_vm": {Role: api.Admin, Line: runner.Typed("import FILE"), Form: runner.FormOfImport, Inspect: m.inspectImport},
	}
}
