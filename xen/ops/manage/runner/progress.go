package runner

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"holdfast/engine/model"
	"holdfast/engine/pool"
	"holdfast/xen/api"
	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/vm/guest"
)

// moveProgress says how far the move is that a request has begun, or returns "". Only a caller who has given an ID can ask again for
// the outcome. It must not be called in the loop.
func (m *Core) moveProgress(ctx context.Context, r Request) string {
	vm := cmp.Or(r.GetMigrate().GetVm(), r.GetFailBack().GetVm())
	if vm == "" || r.OrderId == "" || r.DryRun {
		return ""
	}
	m.cfg.Status.Gather(ctx, progressInterval/2)
	text, _ := InLoop(m.node, func() string { // if the daemon ends, so does ctx
		c := m.node.Pool().VM(m.node.FindVM(vm))
		if migration := m.cfg.Status.Migration(&c); migration.GetActive() && m.node.Decides() {
			return vm + " " + api.DescribeMigration(migration) + "."
		}
		return ""
	})
	return text
}

// ShutdownImpact says what follows from a shutdown for a move.
func (m *Core) ShutdownImpact(c *pool.Config) string {
	limit := m.defaultShutdownTime(c.VM)
	if limit == guest.NoShutdownLimit {
		return "Its clients lose their connections."
	}
	return fmt.Sprintf("Its clients lose their connections, and it is powered off if the shutdown takes more than %s.", DescribeLimit(limit))
}

func LacksCopy(c *pool.Config) bool { return c.Level != model.LevelNone && c.InSync != c.Homes }

// HasBadBlocks reports whether one of some hosts has said that of its copy of a VM.
func (m *Core) HasBadBlocks(vm model.VMID, hosts model.NodeSet) bool {
	for host := range hosts.All() {
		if m.cfg.Inventory.Corrupt(host)[m.node.VMName(vm)] != "" {
			return true
		}
	}
	return false
}

// awaitingSuccessors returns the progress of a leave while the copies of some VMs that its host took along may be needed, or nil.
func (m *Core) awaitingSuccessors(vms []model.VMID) *v1.Operation {
	for _, c := range m.node.VMs() {
		if slices.Contains(vms, c.VM) && (LacksCopy(&c) || m.HasBadBlocks(c.VM, c.Homes)) {
			text := fmt.Sprintf("The new copy of %s does not have every block yet. Keep the disks of the host that leaves.", m.node.VMName(c.VM))
			return &v1.Operation{State: v1.Operation_RUNNING, Code: CodeName(model.CodeNotProtected), Text: text}
		}
	}
	return nil
}
