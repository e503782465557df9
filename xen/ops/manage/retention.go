package manage

import (
	"fmt"
	"slices"

	"holdfast/engine/model"
	"holdfast/engine/pool"
	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/pool/copies"
)

// planRetention has a leaving host stay a member for as long as its data may be needed. One that is unreachable, and that the pool has
// replaced already, goes at once: otherwise nothing could remove a dead host while some VM is incomplete.
func (m *moveCommands) planRetention(p *plan) {
	host, members := p.engineCommand.Node, m.node.Members()
	responds := (m.heard() & members.Hosts).Has(host)
	var vms []model.VMID
	for _, c := range m.node.VMs() {
		definition, _ := m.node.Definition(c.VM)
		_, hasOld := copies.FindOld(m.node, host, c.VM)
		mayHaveJustMoved := lacksCopy(&c) // and the host has yet to list its copy
		if definition.Disks != nil && (c.Homes.Has(host) || responds && (hasOld || mayHaveJustMoved)) {
			p.engineCommand.Retain = true
		}
		if definition.Disks != nil && (c.Homes.Has(host) || hasOld) {
			vms = append(vms, c.VM)
		}
	}
	mayNeedIt := func(c pool.Config) bool { return m.hasBadBlocks(c.VM, c.Homes) }
	if responds && (copies.HoldsSnapshots(m.node, host) || slices.ContainsFunc(copies.SetAsideOn(m.node, host), mayNeedIt)) {
		p.engineCommand.Retain = true
	}
	switch {
	case members.Retained.Has(host): // the command is repeated
	case p.engineCommand.Retain && members.Leaving.Has(host):
		// The log drops the host as soon as its successors are chosen, but the operation is not done before their copies are complete.
		p.takenAlong = vms
		p.warning += " " + p.member + " has begun to leave already, and cannot stay until the new copies are complete." + keepItsDisks
	case !p.engineCommand.Retain && len(vms) > 0:
		p.warning += " " + p.member + " is unreachable, and leaves with its old copies." + keepItsDisks
	}
}

const keepItsDisks = " Keep its disks until the pool is redundant."

func lacksCopy(c *pool.Config) bool { return c.Level != model.LevelNone && c.InSync != c.Homes }

// hasBadBlocks reports whether one of some hosts has said that of its copy of a VM.
func (m *core) hasBadBlocks(vm model.VMID, hosts model.NodeSet) bool {
	for host := range hosts.All() {
		if m.cfg.Inventory.Corrupt(host)[m.node.VMName(vm)] != "" {
			return true
		}
	}
	return false
}

// awaitingSuccessors returns the progress of a leave while the copies of some VMs that its host took along may be needed, or nil.
func (m *core) awaitingSuccessors(vms []model.VMID) *v1.Operation {
	for _, c := range m.node.VMs() {
		if slices.Contains(vms, c.VM) && (lacksCopy(&c) || m.hasBadBlocks(c.VM, c.Homes)) {
			text := fmt.Sprintf("The new copy of %s does not have every block yet. Keep the disks of the host that leaves.", m.node.VMName(c.VM))
			return &v1.Operation{State: v1.Operation_RUNNING, Code: codeName(model.CodeNotProtected), Text: text}
		}
	}
	return nil
}
