package scenarios

import (
	"slices"

	"holdfast/engine/model"
	"holdfast/faults"
	"holdfast/sim"
)

var links = map[faults.Link]model.Link{
	faults.LinkA1: model.LinkA1, faults.LinkA2: model.LinkA2, faults.LinkManagement: model.LinkManagement,
}

// hitNetwork handles links and partitions.
func (r *run) hitNetwork(f *faults.Fault, m model.NodeID) {
	switch f.Kind {
	case faults.Isolate:
		r.isolate(m, true, f.KeepLAN)
		ends(r.pool, f, 0, func() { r.isolate(m, false, f.KeepLAN) })
	case faults.Partition:
		pairs := r.acrossGroups(f)
		r.cutPairs(pairs, true)
		ends(r.pool, f, 0, func() { r.cutPairs(pairs, false) })
	case faults.HealAll:
		r.pool.HealAll()
	default:
		peers := r.peers(f, []model.NodeID{m})
		for _, peer := range peers {
			r.onWires(f, m, peer, func(wire *sim.Wire) { apply(f, wire) })
		}
		ends(r.pool, f, 0, func() {
			for _, peer := range peers {
				r.onWires(f, m, peer, func(wire *sim.Wire) { undo(f, wire) })
			}
		})
	}
}

// peers returns the members at the other end of a fault's links, which are others than those at this one.
func (r *run) peers(f *faults.Fault, members []model.NodeID) []model.NodeID {
	if f.Peer.Kind == faults.RoleNone {
		return nil
	}
	return slices.DeleteFunc(r.members(f.Peer), func(id model.NodeID) bool { return len(members) == 1 && members[0] == id })
}

// onWires does something to each wire that a link fault names.
func (r *run) onWires(f *faults.Fault, a, b model.NodeID, do func(*sim.Wire)) {
	for _, part := range f.Link.Parts() {
		r.pool.ChangeWire(a, b, links[part], do)
		if !f.OneWay {
			r.pool.ChangeWire(b, a, links[part], do)
		}
	}
}

// apply makes a wire faulty.
func apply(f *faults.Fault, wire *sim.Wire) {
	switch f.Kind {
	case faults.Cut:
		wire.Cut = true
	case faults.Heal:
		*wire = sim.Wire{}
	case faults.Loss:
		wire.Loss = f.Chance
	case faults.Delay:
		wire.Delay = f.Amount
	case faults.Jitter:
		wire.Jitter = f.Amount
	case faults.Duplicate:
		wire.Duplicate = f.Chance
	case faults.Reorder:
		wire.Reorder = f.Chance
	case faults.Corrupt:
		wire.Corrupt = f.Chance
	case faults.Slow:
		wire.Bandwidth = f.Bandwidth
	}
}

// undo takes one fault of a wire back: it is as if a fault of no strength were applied.
func undo(f *faults.Fault, wire *sim.Wire) {
	switch f.Kind {
	case faults.Cut:
		wire.Cut = false
	case faults.Heal:
	default:
		apply(&faults.Fault{Kind: f.Kind}, wire)
	}
}

// isolate cuts a member off from all others, or ends that; with it, unless keepLAN, the host's guest network.
func (r *run) isolate(m model.NodeID, cut, keepLAN bool) {
	var pairs [][2]model.NodeID
	for id := model.NodeID(1); id <= memberCount(r.script); id++ {
		if id != m {
			pairs = append(pairs, [2]model.NodeID{m, id})
		}
	}
	r.cutPairs(pairs, cut)
	if !keepLAN {
		r.pool.CutLAN(m, cut)
	}
}

// acrossGroups returns the pairs of members on different sides of a partition.
func (r *run) acrossGroups(f *faults.Fault) [][2]model.NodeID {
	var groups [][]model.NodeID
	for _, roles := range f.Groups {
		var group []model.NodeID
		for _, role := range roles {
			group = append(group, r.members(role)...)
		}
		groups = append(groups, group)
	}
	var pairs [][2]model.NodeID
	for i, g := range groups {
		for _, h := range groups[i+1:] {
			for _, a := range g {
				for _, b := range h {
					pairs = append(pairs, [2]model.NodeID{a, b})
				}
			}
		}
	}
	return pairs
}

func (r *run) cutPairs(pairs [][2]model.NodeID, cut bool) {
	set := func(wire *sim.Wire) { wire.Cut = cut }
	for _, p := range pairs {
		for l := model.LinkA1; l < model.NumLinks; l++ {
			r.pool.ChangeWire(p[0], p[1], l, set)
			r.pool.ChangeWire(p[1], p[0], l, set)
		}
	}
}
