package manage

import (
	"context"
	"time"

	"holdfast/engine/model"
	"holdfast/engine/pool"
	"holdfast/xen/internal/pool/cluster"
)

// While a VM is off, its disks can be written from dom0. The commands that depend on that have its hosts check their copies first,
// and their planners read the results from the inventory. Nothing in this file may be called in the loop.

const (
	// hostPoll is the shortest pause between two requests of an operation that waits for a host.
	hostPoll = 100 * time.Millisecond
	// checkStall is how long a start waits for a check that makes no progress. The host then keeps its copy closed until the check
	// is over.
	checkStall = 30 * time.Second
)

// checkCopies has the hosts of a VM check their copies, and waits a few seconds for the results.
func (m *Manager) checkCopies(ctx context.Context, vm string) {
	var c pool.Config
	var homes model.NodeSet
	if m.node.Do(func() { c = m.node.Pool().VM(m.node.FindVM(vm)); homes = c.Homes & m.heard() }) != nil || homes.Empty() {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, cluster.CallTimeout)
	defer cancel()
	m.awaitChecks(ctx, &c, homes)
}

// awaitChecks has hosts check their copies of a VM, and waits until all are done, one has found a change, or the checks have stalled.
func (m *Manager) awaitChecks(ctx context.Context, c *pool.Config, hosts model.NodeSet) {
	var checked int64
	for first, progressed, pause := true, time.Now(), hostPoll; ; first, pause = false, min(2*pause, time.Second) {
		homes := m.cfg.Inventory.AskHomes(ctx, c, hosts, first)
		m.cfg.Inventory.NoteHomes(c.VM, homes)
		before, changed := checked, false
		hosts, checked = 0, 0
		for host, home := range homes {
			if changed = changed || home.Changed; home.Checking {
				hosts, checked = hosts.With(host), checked+home.Checked
			}
		}
		if checked != before {
			progressed = time.Now()
		}
		if hosts.Empty() || changed && !first || time.Since(progressed) > checkStall {
			return
		}
		select {
		case <-time.After(pause):
		case <-ctx.Done():
			return
		}
	}
}
