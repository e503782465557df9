package events

import (
	"maps"
	"slices"

	"holdfast/engine/model"
	"holdfast/engine/pool"
	"holdfast/xen/core/node"
)

// startup is what the pool's log said when the daemon started. The engine replays the log at each start and gives notice of what it
// finds, but an earlier incarnation has already made the events for that.
type startup struct {
	replayed    bool                     // the engine's first step, which replays the log, is over
	forgotten   map[model.VMID]model.Gen // VMs that were forgotten, and in which generation
	off         map[model.VMID]model.Gen // VMs that were off and had no guest here
	generations map[model.VMID]model.Gen
	maintenance bool // this host was in maintenance, and still is
	evacuated   bool // and it had no guest
}

// update is called after each step of the engine.
func (s *startup) update(n *node.Node, running func(model.VMID) bool) {
	state := n.Pool()
	if !s.replayed {
		*s = startup{replayed: true, forgotten: map[model.VMID]model.Gen{}, off: map[model.VMID]model.Gen{}, maintenance: true, evacuated: true}
		for _, past := range state.Forgotten() {
			s.forgotten[past.VM] = past.Gen
		}
		s.generations = map[model.VMID]model.Gen{}
		for _, c := range state.VMs() {
			s.generations[c.VM] = c.Gen
			if c.Off {
				s.off[c.VM] = c.Gen
			}
		}
	}
	// The end of a guest that is still running will be a new event.
	maps.DeleteFunc(s.off, func(id model.VMID, _ model.Gen) bool { return running(id) })
	s.maintenance = s.maintenance && state.Members().Maintenance.Has(n.Self())
	s.evacuated = s.evacuated && s.maintenance && !slices.ContainsFunc(state.VMs(), func(c pool.Config) bool { return running(c.VM) })
}

// restates reports whether a notice only repeats what was so at the start.
func (s *startup) restates(n *model.Notice) bool {
	switch n.Kind {
	case model.NoticeForgotten:
		return !s.replayed || n.Gen <= s.forgotten[n.VM]
	case model.NoticeProtected:
		return !s.replayed || n.Gen != 0 && n.Gen < s.generations[n.VM]
	case model.NoticeOff:
		gen, off := s.off[n.VM]
		return off && gen == n.Gen
	case model.NoticeMaintenance:
		return s.maintenance
	case model.NoticeEvacuated:
		return s.evacuated
	}
	return false
}
