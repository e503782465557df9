package manage

import (
	"fmt"
	"slices"

	"holdfast/engine/model"
	"holdfast/engine/pool"
	enginerunner "holdfast/engine/runner"
	"holdfast/xen/api"
	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/internal/core/events"
	"holdfast/xen/internal/pool/copies"
)

// planRetention has a leaving host stay a member for as long as its data may be needed. One that is unreachable, and that the pool has
// replaced already, goes at once: otherwise nothing could remove a dead host while some VM is incomplete.
func (m *moveCommands) planRetention(p *plan) error {
	host, members := p.order.Node, m.node.Members()
	responds := (m.heard() & members.Hosts).Has(host)
	var vms []model.VMID
	for _, c := range m.node.VMs() {
		definition, _ := m.node.Definition(c.VM)
		_, hasOld := copies.FindOld(m.node, host, c.VM)
		mayHaveJustMoved := lacksCopy(&c) // and the host has yet to list its copy
		if definition.Disks != nil && (c.Homes.Has(host) || responds && (hasOld || mayHaveJustMoved)) {
			p.order.Retain = true
		}
		if definition.Disks != nil && (c.Homes.Has(host) || hasOld) {
			vms = append(vms, c.VM)
		}
	}
	mayNeedIt := func(c pool.Config) bool { return m.hasBadBlocks(c.VM, c.Homes) }
	if responds && (copies.HoldsSnapshots(m.node, host) || slices.ContainsFunc(copies.SetAsideOn(m.node, host), mayNeedIt)) {
		p.order.Retain = true
	}
	switch {
	case members.Retained.Has(host): // the command is repeated
	case p.order.Retain && (members.Leaving.Has(host) || !m.node.Engine().CanRetain()):
		return m.planUnretainedLeave(p, vms, responds)
	case !p.order.Retain && len(vms) > 0:
		p.warning += " " + p.member + " is unreachable, and leaves with its old copies." + keepItsDisks
	}
	return nil
}

const keepItsDisks = " Keep its disks until the pool is redundant."

func lacksCopy(c *pool.Config) bool { return c.Level != model.LevelNone && c.InSync != c.Homes }

// planUnretainedLeave is for a log that an earlier release has to read, and that drops a host as soon as its successors are chosen. The
// host may have the last intact version of a block, so one that responds has to move its copies first. A dead one can be neither
// upgraded nor read, so it goes, but the operation is not done before the new copies of its VMs are complete.
func (m *moveCommands) planUnretainedLeave(p *plan, vms []model.VMID, responds bool) error {
	if hasBegun := m.node.Members().Leaving.Has(p.order.Node); responds && !hasBegun {
		text := fmt.Sprintf("A member runs an earlier release, so %s would leave while its data may still be needed. Upgrade all members, or %s.",
			p.member, m.adviseUnretained(p.order.Node))
		return refuse(model.CodeOldMember, text, "holdfast status")
	}
	p.takenAlong = vms
	p.warning += " Beside a member of an earlier release, " + p.member + " cannot stay until the new copies are complete." + keepItsDisks
	return nil
}

// adviseUnretained says what lets a host leave beside a member of an earlier release.
func (m *moveCommands) adviseUnretained(host model.NodeID) string {
	for _, old := range copies.OldOn(m.node, host) {
		c := m.node.Pool().VM(old.VM)
		if successors := enginerunner.Successors(&c, old.WasRecoveryCopy); !copies.AnyReportsBadBlocks(m.node, successors) {
			vm := m.node.VMName(c.VM)
			return fmt.Sprintf("at least one of %s, because its old copy of %s is kept until then. To give that copy up instead, run %s",
				events.List(m.node.MemberNames(successors)), vm, api.Command("discard-copy", vm, "--on", m.node.MemberName(host)))
		}
	}
	if slices.ContainsFunc(m.node.VMs(), func(c pool.Config) bool { return c.Homes.Has(host) }) {
		return "move its copies with holdfast move-copy and try again when the pool is redundant"
	}
	return "try again when the pool is redundant, and the new hosts of its VMs have all their data"
}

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
