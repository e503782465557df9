package runner

import (
	"context"
	"maps"
	"time"

	"holdfast/engine/model"
	"holdfast/engine/pool"
	"holdfast/xen/pool/cluster"
)

// While a VM is off, its disks can be written from dom0. The commands that depend on that have its hosts check their copies first,
// and their planners read the results from the inventory. Nothing in this file may be called in the loop.

const (
	// HostPoll is the shortest pause between two requests of an operation that waits for a host.
	HostPoll = 100 * time.Millisecond
	// checkStall is how long a start waits for a check that makes no progress. The host then keeps its copy closed until the check
	// is over.
	checkStall = 30 * time.Second
)

// CheckCopies has the hosts of a VM check their copies, and waits a few seconds for the results.
func (m *Core) CheckCopies(ctx context.Context, vm string) map[model.NodeID]cluster.HomeState {
	var c pool.Config
	var homes model.NodeSet
	if m.node.Do(func() { c = m.node.Pool().VM(m.node.FindVM(vm)); homes = c.Homes & m.Heard() }) != nil || homes.Empty() {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, cluster.CallTimeout)
	defer cancel()
	return m.AwaitChecks(ctx, &c, homes)
}

// AwaitChecks has hosts check their copies of a VM, and waits until all are done, one has found a change, or the checks have stalled.
// It returns the last answer of each host that gave one.
func (m *Core) AwaitChecks(ctx context.Context, c *pool.Config, hosts model.NodeSet) map[model.NodeID]cluster.HomeState {
	answers := map[model.NodeID]cluster.HomeState{}
	var checked int64
	for first, progressed, pause := true, time.Now(), HostPoll; ; first, pause = false, min(2*pause, time.Second) {
		homes := m.cfg.Inventory.AskHomes(ctx, c, hosts, first)
		m.cfg.Inventory.NoteHomes(c.VM, homes)
		maps.Copy(answers, homes)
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
			return answers
		}
		select {
		case <-time.After(pause):
		case <-ctx.Done():
			return answers
		}
	}
}

// shutdownPoll is how often a host is asked whether a guest still runs.
const shutdownPoll = 500 * time.Millisecond

// AwaitShutdown waits until the guest of a VM that was switched off has ended: until then it needs its disks. It does not wait for
// a host that does not answer, nor for a VM that is on again, which the engine refuses to forget. It must not be called in the
// loop.
func (m *Core) AwaitShutdown(ctx context.Context, c *pool.Config) error {
	for {
		if off, err := InLoop(m.node, func() bool { return m.node.Pool().VM(c.VM).Off }); !off {
			return err
		}
		if reply, err := m.cfg.Cluster.Call(ctx, c.Primary, cluster.Request{Runs: c.VM}); err != nil || !reply.Runs {
			return ctx.Err()
		}
		m.node.Sleep(shutdownPoll)
	}
}
