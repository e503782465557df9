// Package maintenance has the commands that act on members and their machines: updates, reboots, drills, hardware and the power-down.
package maintenance

import (
	"holdfast/xen/api"
	"holdfast/xen/core/events"
	"holdfast/xen/core/node"
	"holdfast/xen/ops/drill"
	"holdfast/xen/ops/machines"
	"holdfast/xen/ops/manage/runner"
	"holdfast/xen/ops/power"
	"holdfast/xen/ops/upgrade"
)

// Config has the parts of the daemon that this package uses.
type Config struct {
	Events   *events.Log
	Upgrade  *upgrade.Coordinator
	Drill    *drill.Runner
	Power    *power.Controller
	Machines *machines.Service
	Pool     string // the pool's name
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

// Table returns the row of each command, by the name of its field in DoRequest.order.
func (m *Commands) Table() map[string]runner.Command {
	return map[string]runner.Command{
		"clear":          {Role: api.Operator, Plan: m.PlanClear, Impact: runner.Says(runner.ClearImpact)},
		"restart_daemon": {Role: api.Admin, Line: runner.Typed("upgrade {member}"), Inspect: m.inspectRestartDaemon},
		"drill":          {Role: api.Admin, Line: runner.Typed("drill {member}"), Confirm: confirmDrill, Inspect: m.inspectDrill},
		"update":         {Role: api.Admin, Line: machineLine, Form: formOfUpdate, Inspect: m.inspectUpdate},
		"reboot_member":  {Role: api.Admin, Line: machineLine, Inspect: m.inspectJob(m.reboot)},
		"use_disks":      {Role: api.Admin, Line: machineLine, Confirm: runner.Confirm, Inspect: m.inspectJob(m.useDisks)},
		"add_bridge":     {Role: api.Admin, Line: machineLine, Inspect: m.inspectJob(m.addBridge)},
		"add_link":       {Role: api.Admin, Line: machineLine, Inspect: m.inspectJob(m.addLink)},
		"add_ssh_key":    {Role: api.Admin, Line: machineLine, Inspect: m.inspectJob(m.addSSHKey)},
		"qualify":        {Role: api.Admin, Line: machineLine, Forward: hostOfQualification, Inspect: m.inspectJob(m.qualify)},
		"power_down":     {Role: api.Admin, Line: powerDownLine, Confirm: m.confirmPowerDown, Inspect: m.inspectPowerDown},
	}
}
