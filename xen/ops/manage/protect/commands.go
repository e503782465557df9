// Package protect has the commands that add an existing guest to the pool or change its level, and describes the guests that could be
// added.
package protect

import (
	"holdfast/xen/api"
	"holdfast/xen/core/node"
	"holdfast/xen/hypervisor"
	"holdfast/xen/observe/status"
	"holdfast/xen/ops/manage/admission"
	"holdfast/xen/ops/manage/runner"
	"holdfast/xen/pool/cluster"
	"holdfast/xen/pool/overrides"
	"holdfast/xen/vm/guest"
	"holdfast/xen/vm/guestconfig"
	"holdfast/xen/vm/sharedstorage"
	"holdfast/xen/vm/volume"
)

// Config has the parts of the daemon that this package uses.
type Config struct {
	Toolstack    guestconfig.Toolstack
	Hypervisor   hypervisor.Hypervisor // nil on a witness
	Lister       hypervisor.Lister     // may be nil
	Volumes      *volume.Store
	Shared       *sharedstorage.Host
	Guests       *guest.Host
	Cluster      *cluster.Cluster
	Overrides    *overrides.Tracker
	Status       *status.Reporter
	GuestConfigs guestconfig.Folder
}

// Commands inspects and plans the commands of this family.
type Commands struct {
	*runner.Core
	cfg       Config
	node      *node.Node
	runner    *runner.Runner
	admission *admission.Checker

	vmIDsTried int // by newVMID
}

// New returns the family.
func New(r *runner.Runner, cfg Config, admission *admission.Checker) *Commands {
	return &Commands{Core: r.Core, cfg: cfg, node: r.Node(), runner: r, admission: admission}
}

// Register answers the calls of other members.
func (m *Commands) Register(c *cluster.Cluster) {
	cluster.Handle(c, methodHasDomain, m.answerHasDomain)
}

// Table returns the row of each command, by the name of its field in DoRequest.order.
func (m *Commands) Table() map[string]runner.Command {
	return map[string]runner.Command{
		"protect": {
			Role: api.Operator, AdminIf: hasConfig, Reduced: m.doWithoutConfig, Form: m.FormOfProtect,
			Inspect: m.inspectProtect, Impact: m.protectImpact,
		},
		"protect_guest": {
			Role: api.Admin, Line: protectGuestLine, Forward: hostOfGuest, Form: m.FormOfProtect,
			Inspect: m.inspectProtectGuest, Impact: m.protectImpact,
		},
		"protect_shared": {
			Role: api.Admin, Line: runner.Typed("protect {vm} restart --shared"), Confirm: ConfirmFencing, Form: m.FormOfProtect,
			Inspect: m.inspectProtectShared, Impact: m.protectImpact,
		},
	}
}
