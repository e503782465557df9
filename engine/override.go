package engine

import (
	"slices"

	"holdfast/engine/model"
	"holdfast/engine/pool"
)

// waitingOverride is a declare-dead for a member that is not suspected yet. A host that has just lost its power looks alive until its
// heartbeats are overdue. So the order waits: the member's next heartbeat refuses it, and its silence lets it through.
type waitingOverride struct {
	cmd   pool.Command
	from  asker
	given model.Time
	until model.Time // a member that anybody still hears by then is alive
	at    model.Time // when to look at it again
}

// declareDead carries out an override, or has it wait until the member's silence is certain.
func (n *Node) declareDead(cmd pool.Command, from asker, until model.Time) {
	until = min(until, n.silenceKnownAt(cmd.Node))
	if !n.hearsOf(cmd.Node) || n.now >= until {
		n.orderOverride(cmd, from)
		return
	}
	at := min(until, n.now.Add(n.cfg.Timing.Heartbeat))
	n.overrides = append(n.overrides, waitingOverride{cmd: cmd, from: from, given: n.now, until: until, at: at})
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

// pushOverrides answers the overrides whose member has turned out to be silent or alive.
func (n *Node) pushOverrides() {
	kept := n.overrides[:0]
	for _, o := range n.overrides {
		switch {
		case n.now < o.at:
			kept = append(kept, o)
		case n.heardSince(o.cmd.Node, o.given):
			n.deny(&o.from, stillHeard)
		case !n.hearsOf(o.cmd.Node) || n.now >= o.until:
			n.orderOverride(o.cmd, o.from)
		default:
			o.at = min(o.until, n.now.Add(n.cfg.Timing.Heartbeat))
			kept = append(kept, o)
		}
	}
	n.overrides = kept
}

// overridesAt returns when pushOverrides has something to do.
func (n *Node) overridesAt() model.Time {
	at := model.Never
	for i := range n.overrides {
		at = min(at, n.overrides[i].at)
	}
	return at
}

// heardSince reports whether a heartbeat of a member has come after an instant.
func (n *Node) heardSince(id model.NodeID, since model.Time) bool {
	return slices.ContainsFunc(n.peers[id&model.MaxNode].links[:], func(l link) bool { return l.heardAt > since })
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
		if cmd, err := n.read(data); err == nil {
			state.Apply(index, cmd)
		}
	})
	return state, nil
}

// endDropped ends the VMs that an override has dropped. before is the state that a snapshot has just replaced.
func (n *Node) endDropped(before *pool.State) {
	if before.Applied() != 0 {
		n.replaced = before
	}
	if n.replaced == nil || n.pool.Applied() == 0 {
		return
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
}
