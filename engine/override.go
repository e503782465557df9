package engine

import (
	"slices"

	"holdfast/engine/internal/lifecycle"
	"holdfast/engine/model"
	"holdfast/engine/pool"
	"holdfast/engine/vm"
)

// pendingOverride is a declare-dead. A host that has just lost its power looks alive until its heartbeats are overdue, so the command
// waits: the member's next heartbeat refuses it, and its silence lets it through. It needs no other member, and so is never in flight.
type pendingOverride struct {
	operation
	change pool.Change
}

var stillHeard = obstacle{Code: model.CodeRunning, Why: "the member that is declared dead still responds; power it off, and try again"}

// declareDead queues an override, and takes its first step.
func (n *Node) declareDead(o *pendingOverride) {
	o.Deadline = min(o.Deadline, n.silenceKnownAt(o.change.Node)) // a member that anybody still hears by then is alive
	n.overrides = append(n.overrides, o)
	n.overrides.advanceOne(n, o, n.stepOverride)
}

// stepOverride finishes an override once its member has turned out to be alive or silent.
func (n *Node) stepOverride(o *pendingOverride) (lifecycle.State, obstacle) {
	switch {
	case n.heardSince(o.change.Node, o.Accepted):
		return lifecycle.Finished, stillHeard
	case n.hearsOf(o.change.Node):
		o.retryAt = min(o.Deadline, n.now.Add(n.cfg.Timing.Heartbeat))
		return lifecycle.Waiting, stillHeard
	}
	return lifecycle.Finished, n.overrideQuorum(o.change)
}

// overrideQuorum makes this member decide alone, or returns why it must not. Whatever the others decided without it becomes void, so
// the VMs continue in a new era, whose generations are higher than any of theirs.
func (n *Node) overrideQuorum(change pool.Change) obstacle {
	_, err := n.pool.Check(change)
	reason := vm.Because(err)
	n.log.Unapplied(func(_ uint64, data []byte) {
		if _, err := pool.Decode(data); err != nil {
			reason = obstacle{Code: model.CodeOldMember, Why: "upgrade this member first, which would have to decide what it cannot read: " + err.Error()}
		}
	})
	if reason == none {
		reason = n.oldCopy()
	}
	if reason != none {
		return reason
	}
	n.grantStarts()
	n.noteOverride()
	n.log.ForceAlone(n.now, func(era uint64) []byte {
		if era <= model.MaxEra {
			change.Expect = model.Gen(era)
		}
		return change.Encode()
	})
	n.logBusy = true
	n.out.Notify(model.NoticeOverride, 0, change.Node)
	return none
}

// hearsOf reports whether this member hears another one, directly or through a third. That one would keep making decisions that an
// override discards.
func (n *Node) hearsOf(id model.NodeID) bool {
	p := &n.peers[id&model.MaxNode]
	everHeard := p.id != model.NoNode && p.incarnation != 0
	return everHeard && (!p.suspected || n.vouched(id))
}

// heardSince reports whether a heartbeat of a member has come after an instant.
func (n *Node) heardSince(id model.NodeID, since model.Time) bool {
	return slices.ContainsFunc(n.peers[id&model.MaxNode].links[:], func(l link) bool { return l.heardAt > since })
}

// silenceKnownAt returns when everybody suspects a member that died right after its last heartbeat to this one. The others get one more
// SuspectAfter to notice it and say so.
func (n *Node) silenceKnownAt(id model.NodeID) (at model.Time) {
	p := &n.peers[id&model.MaxNode]
	for l := range p.links {
		if p.present&(1<<l) != 0 {
			at = max(at, p.links[l].heardAt.Add(n.patience(p, l)+n.cfg.Timing.SuspectAfter))
		}
	}
	return at
}

// AfterOverride returns the state from which this member would continue if it were told to decide alone now. An override applies the
// whole log, so that may have more than Pool.
func (n *Node) AfterOverride() (*pool.State, error) {
	state, err := n.pool.Decode(n.pool.Snapshot())
	if err != nil {
		return nil, err
	}
	n.log.Unapplied(func(index uint64, data []byte) {
		// An entry that cannot be read refuses the override itself.
		if change, err := pool.Decode(data); err == nil {
			state.Apply(index, change)
		}
	})
	return state, nil
}

// endDropped ends the VMs that an override or an undetected restore has dropped, and reports whether it has looked for them. It cannot
// while the log is being replayed: an early state also lacks VMs that both histories have.
func (n *Node) endDropped() bool {
	if n.replaced == nil || !n.log.Recovered() {
		return false
	}
	for _, cfg := range n.replaced.VMs() {
		if !n.pool.NeverHad(n.replaced, cfg.VM) {
			continue
		}
		if t := n.vm(cfg.VM); t != nil {
			t.Dropped(cfg.Shared)
			n.leaseUnused = n.leaseUnused || cfg.Shared
			n.touch(t)
		}
		delete(n.erased, cfg.VM)
		n.out.Notify(model.NoticeDropped, cfg.VM, n.cfg.ID).Gen = cfg.Gen
	}
	n.replaced = nil
	return true
}
