// Package runner runs operators' commands, and has what their families share: the types Command and Plan, and Core.
//
// A command (v1.DoRequest) becomes an operation, which passes through these steps. All but plan and submit are optional.
//
//	inspect ──► plan ──► begin ──► prepare ──► submit ──► follow up ──► answer ──► effect
//	(caller)    (loop)   (loop)    (goroutine) (loop)     (goroutine)
//
// Before them, the runner checks the caller's role, and forwards a command that another host has to run. Inspect gathers what takes
// time to find out: from other hosts, the hypervisor or devices. Plan decides from that and from the pool's state, and changes
// nothing. The runner then asks package activity whether the command may overlap with what is under way, and checks the confirmation.
// Runner.Plan does these three things, and each may refuse the command; refusal.go words the refusals, also those of the engine.
// A dry run asks the host that would carry the plan out, and ends. Submit hands the engine the plan's model.Command. The type Plan
// describes the rest.
//
// From begin on, an operation has a record that every member shows. The answer says that the pool has decided. If the command has a
// goal (see goal.Of), the follower keeps the record running until a status shows that goal reached, or out of reach.
//
// The node's loop owns all state of the package, and nothing that runs there touches a file, a device, the
// hypervisor or the network.
package runner

import (
	"holdfast/xen/core/events"
	"holdfast/xen/core/node"
	"holdfast/xen/observe/status"
	"holdfast/xen/pool/activity"
	"holdfast/xen/pool/cluster"
	"holdfast/xen/pool/copies"
	"holdfast/xen/pool/inventory"
	"holdfast/xen/pool/operations"
	"holdfast/xen/pool/overrides"
	"holdfast/xen/pool/placement"
	"holdfast/xen/vm/guest"
	"holdfast/xen/vm/guestconfig"
	"holdfast/xen/vm/volume"
)

// Config has the parts of the daemon that this package uses.
type Config struct {
	Node       *node.Node
	Events     *events.Log
	Toolstack  guestconfig.Toolstack
	Volumes    *volume.Store
	Guests     *guest.Host
	Copies     *copies.Keeper
	Cluster    *cluster.Cluster
	Inventory  *inventory.Inventory
	Placement  *placement.Controller
	Operations *operations.Registry
	Overrides  *overrides.Tracker
	Status     *status.Reporter
	Activity   *activity.Tracker
	Boot       string // tells one boot of the machine from another
}

// New returns a Runner without commands.
func New(cfg Config) *Runner {
	c := &Core{cfg: cfg, node: cfg.Node}
	return &Runner{
		Core: c, reverter: &Reverter{Core: c}, follower: &follower{Core: c, woken: make(chan struct{}, 1)},
		Commands: map[string]Command{}, Staged: map[string]*operations.Record{}, retries: map[retryKey]*retry{},
	}
}

// Node returns the node in whose loop planners run.
func (m *Core) Node() *node.Node { return m.node }

// Reverter returns the part that undoes what was to last only until the next boot.
func (m *Runner) Reverter() *Reverter { return m.reverter }

// Register answers the calls of other members.
func (m *Runner) Register(c *cluster.Cluster) {
	cluster.Handle(c, methodDo, m.answerForwarded)
	cluster.Handle(c, methodForcedOff, m.answerForcedOff)
	cluster.Handle(c, methodJudge, m.answerJudge)
	cluster.Handle(c, methodUnknownFields, answerUnknownFields)
	for _, alias := range methodDoAliases {
		cluster.Handle(c, alias, m.answerForwarded)
	}
	c.OnRegister(m.reverter.afterBoot)
	m.node.OnNotice(m.reverter.notice)
}
