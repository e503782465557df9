// Package admission checks whether hosts can take a VM: their hardware, networks, memory and disk space. The families of commands share
// it.
package admission

import (
	"holdfast/xen/core/node"
	"holdfast/xen/ops/manage/runner"
	"holdfast/xen/pool/inventory"
	"holdfast/xen/pool/placement"
	"holdfast/xen/vm/guestconfig"
)

// Config has the parts of the daemon that this package uses.
type Config struct {
	Toolstack guestconfig.Toolstack
	Inventory *inventory.Inventory
	Placement *placement.Controller
}

// Checker makes the checks.
type Checker struct {
	*runner.Core
	cfg  Config
	node *node.Node
}

// New returns a Checker.
func New(r *runner.Runner, cfg Config) *Checker {
	return &Checker{Core: r.Core, cfg: cfg, node: r.Node()}
}
