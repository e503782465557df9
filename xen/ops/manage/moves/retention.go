package moves

import (
	"slices"

	"holdfast/engine/model"
	"holdfast/engine/pool"
	"holdfast/xen/ops/manage/runner"
	"holdfast/xen/pool/copies"
)

// planRetention has a leaving host stay a member for as long as its data may be needed. One that is unreachable, and that the pool has
// replaced already, goes at once: otherwise nothing could remove a dead host while some VM is incomplete.
func (m *Commands) planRetention(p *runner.Plan) {
	host, members := p.EngineCommand.Node, m.node.Members()
	responds := (m.Heard() & members.Hosts).Has(host)
	var vms []model.VMID
	for _, c := range m.node.VMs() {
		definition, _ := m.node.Definition(c.VM)
		_, hasOld := copies.FindOld(m.node, host, c.VM)
		mayHaveJustMoved := runner.LacksCopy(&c) // and the host has yet to list its copy
		if definition.Disks != nil && (c.Homes.Has(host) || responds && (hasOld || mayHaveJustMoved)) {
			p.EngineCommand.Retain = true
		}
		if definition.Disks != nil && (c.Homes.Has(host) || hasOld) {
			vms = append(vms, c.VM)
		}
	}
	mayNeedIt := func(c pool.Config) bool { return m.HasBadBlocks(c.VM, c.Homes) }
	if responds && (copies.HoldsSnapshots(m.node, host) || slices.ContainsFunc(copies.SetAsideOn(m.node, host), mayNeedIt)) {
		p.EngineCommand.Retain = true
	}
	switch {
	case members.Retained.Has(host): // the command is repeated
	case p.EngineCommand.Retain && members.Leaving.Has(host):
		// The log drops the host as soon as its successors are chosen, but the operation is not done before their copies are complete.
		p.TakenAlong = vms
		p.Warning += " " + p.Member + " has begun to leave already, and cannot stay until the new copies are complete." + keepItsDisks
	case !p.EngineCommand.Retain && len(vms) > 0:
		p.Warning += " " + p.Member + " is unreachable, and leaves with its old copies." + keepItsDisks
	}
}

const keepItsDisks = " Keep its disks until the pool is redundant."
