package rpo

import (
	"context"
	"maps"
	"time"

	"holdfast/engine/model"
	"holdfast/engine/pool"
	"holdfast/xen/pool/cluster"
)

// Run asks about the recovery copies on this host, and stores the answers, until the daemon ends. It is not for the loop.
func (t *Tracker) Run() {
	n := t.node
	for n.Tick(interval) {
		var hosts model.NodeSet
		var kept []cluster.RecoveryReport
		if n.Do(func() { hosts, kept = t.kept() }) != nil {
			return
		}
		if hosts.Empty() {
			continue
		}
		t.ask(n.Context(), hosts, kept)
		var complete map[model.VMID]completion
		if n.Do(func() { complete = maps.Clone(t.complete) }) == nil {
			t.file.write(complete, n.Log())
		}
	}
}

// Close waits for a write of the file, and allows no more: the file may belong to the next daemon then. It is not for the loop.
func (t *Tracker) Close() { t.file.close() }

// kept returns the reports on this host's recovery copies, and the reachable hosts that run their VMs.
func (t *Tracker) kept() (hosts model.NodeSet, reports []cluster.RecoveryReport) {
	for _, c := range t.node.Pool().VMs() {
		if c.Recovery == t.node.Self() {
			r, _ := t.reportKept(&c)
			hosts, reports = hosts.With(c.Primary), append(reports, r)
		}
	}
	heard, _ := t.node.Reach()
	return hosts & heard, reports
}

// Refresh asks about the recovery copies in which this member has no part, unless it has just done so. It waits briefly for the
// answers. It is not for the loop.
func (t *Tracker) Refresh(ctx context.Context) {
	var hosts model.NodeSet
	if t.node.Do(func() { hosts = t.informants() }) != nil || hosts.Empty() {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, refreshTimeout)
	defer cancel()
	t.ask(ctx, hosts, nil)
}

// informants returns the hosts that Refresh has to ask.
func (t *Tracker) informants() (hosts model.NodeSet) {
	self := t.node.Self()
	heard, _ := t.node.Reach()
	for _, c := range t.node.Pool().VMs() {
		if c.Recovery == model.NoNode || c.Recovery == self || c.Primary == self {
			continue
		}
		if last, fresh := t.lastReport(&c); !fresh || time.Since(last.at) >= interval {
			hosts = hosts.With(informant(&c, heard))
		}
	}
	return hosts & heard
}

// informant returns the host that knows most about a VM's recovery copy, of those that can be asked.
func informant(c *pool.Config, heard model.NodeSet) model.NodeID {
	if heard.Has(c.Primary) {
		return c.Primary
	}
	return c.Recovery
}

// ask sends some hosts the reports on this host's copies, and takes theirs. It is not for the loop.
func (t *Tracker) ask(ctx context.Context, hosts model.NodeSet, kept []cluster.RecoveryReport) {
	asked := time.Now()
	q := cluster.Request{Recovery: &cluster.RecoveryRequest{Kept: kept}}
	t.cluster.CallAll(ctx, hosts, q, func(from model.NodeID, reply *cluster.Reply) {
		_ = t.node.Do(func() { t.take(from, asked, reply.Recovery) }) // or the daemon ends
	})
}

func (t *Tracker) take(from model.NodeID, asked time.Time, reports []cluster.RecoveryReport) {
	state, self := t.node.Pool(), t.node.Self()
	heard, _ := t.node.Reach()
	for _, r := range reports {
		c := state.VM(r.VM)
		if c.Recovery == model.NoNode || c.History != r.History || from != informant(&c, heard) {
			continue
		}
		t.received[r.VM] = received{r, from, asked}
		if c.Recovery == self && r.Exact && r.Age != nil {
			t.complete[r.VM] = completion{History: c.History, Until: asked.Add(-*r.Age)}
		}
	}
	maps.DeleteFunc(t.complete, func(id model.VMID, _ completion) bool { return state.VM(id).Recovery != self })
}
