package sim

import (
	"slices"

	"holdfast/engine/model"
	"holdfast/engine/pool"
)

// sighting is who knew of a committed configuration first. It has the record of that life which has to be
// durable before that can have any consequence. Once a second member knows it, none is needed.
type sighting struct {
	by     model.NodeID
	record uint64
}

// proposal is what a member asked the log for.
type proposal struct {
	by     model.NodeID
	what   string
	expect model.Gen
}

// observe looks at what a member has newly learnt from the control log.
func (o *monitor) observe(m *member) {
	state := m.node.Pool()
	if state.Applied() == o.seen[m.id] {
		return
	}
	o.seen[m.id] = state.Applied()
	o.learns(m, state)
	o.forgetVMs(state)
	for _, cfg := range state.VMs() {
		v := &o.vms[cfg.VM]
		if cfg.Gen <= v.past {
			continue
		}
		if p := m.vms[cfg.VM]; p != nil && p.learnt != cfg.Gen {
			p.learnt, p.learntAt = cfg.Gen, o.w.now
		}
		if before := v.newest(); cfg.Gen > before.Gen {
			if !incidental(cfg.Cause) { // it goes on with what is still to be said
				o.told(v, o.w.now)
			}
			if v.voids && cfg.Gen.Era() > before.Gen.Era() {
				o.forgetVoid(v, &cfg)
			}
			v.truth, v.since = append(v.truth, cfg), append(v.since, o.w.now)
			v.seenBy = append(v.seenBy, sighting{by: m.id, record: m.node.DependsOn(cfg.VM)})
			o.committed(v, &before, &cfg)
			o.inPlace(state, &before, &cfg)
			o.w.tape.committed(o.w, &cfg)
		} else {
			o.agrees(m, v, &cfg)
		}
	}
	o.states(state)
}

// overriding notes for which VMs a member that is about to decide alone does not know the newest configuration: the
// operator has what it does not know discarded.
func (o *monitor) overriding(m *member) {
	if !m.running() {
		return
	}
	o.void = true
	for i := range o.vms {
		if v := &o.vms[i]; len(v.truth) > 0 {
			cfg := v.newest()
			v.voids = v.voids || m.node.Pool().VM(cfg.VM).Gen < cfg.Gen
		}
	}
}

// forgetVoid forgets what an override discarded: writes that were completed in that history need not be anywhere.
func (o *monitor) forgetVoid(v *watch, cfg *pool.Config) {
	v.voids = false
	for i := range v.writes {
		o.w.drop(v.writes[i].att)
	}
	v.writes = v.writes[:0]
	o.points[cfg.VM].rewound(o.w.nodes[cfg.Primary].place(cfg.VM))
}

// undo takes back what only a member knew that dies before it was durable there: nothing can have come of it,
// and the log may go on otherwise.
func (o *monitor) undo(m *member) {
	o.seen[m.id] = 0
	o.statements.applied = 0
	for i := range o.vms {
		v := &o.vms[i]
		for n := len(v.truth) - 1; n >= 0 && v.seenBy[n].by == m.id && v.seenBy[n].record > m.queue.Durable(); n-- {
			if o.points[v.truth[n].VM].undo(&v.truth[n]) {
				v.failOver = true
			}
			v.joining = v.joining || v.truth[n].Cause == pool.KindAttach
			v.truth, v.since, v.seenBy, v.exposure = v.truth[:n], v.since[:n], v.seenBy[:n], 0
		}
		for n := range v.seenBy {
			if v.seenBy[n].by == m.id {
				v.seenBy[n].by = model.NoNode // it is durable, or something durable follows from it
			}
		}
	}
}

// agrees checks that a member has the same configuration as everybody else who knows the generation. What was decided in
// an era that is over after it was over has nobody else who knows it.
func (o *monitor) agrees(m *member, v *watch, cfg *pool.Config) {
	late := cfg.Gen.Era() < v.newest().Gen.Era() && !slices.ContainsFunc(v.truth, func(c pool.Config) bool { return c.Gen == cfg.Gen })
	if late && cfg.Gen != 0 && !o.rivals(m, v, cfg) {
		o.breaks("R2", o.w.nodes[cfg.Primary].place(cfg.VM), "generation %v is %v by %d for %s, after an override had begun another history",
			cfg.Gen, cfg.Cause, cfg.By, m.name)
	}
	i := len(v.truth) - 1
	for i >= 0 && v.truth[i].Gen > cfg.Gen {
		i--
	}
	if i < 0 || v.truth[i].Gen != cfg.Gen {
		return
	}
	if v.seenBy[i].by != m.id {
		v.seenBy[i].by = model.NoNode
	}
	if v.truth[i] != *cfg {
		o.breaks("R2", o.w.nodes[cfg.Primary].place(cfg.VM), "generation %v is %v by %d for %s and was %v by %d for others",
			cfg.Gen, cfg.Cause, cfg.By, m.name, v.truth[i].Cause, v.truth[i].By)
	}
}

// committed checks a step from one configuration to the next.
func (o *monitor) committed(v *watch, before, cfg *pool.Config) {
	p := o.w.nodes[cfg.Primary].place(cfg.VM)
	single := before.Gen != 0 && cfg.Gen == before.Gen+1
	// Whatever is the cause: an override that follows at once hides the one of the start.
	over := v.failOver && cfg.Primary == before.Recovery && cfg.Primary != before.Primary
	if over {
		o.points[cfg.VM].failedOver(o.w, p, cfg.Gen)
		v.failOver = false
	}
	switch cfg.Cause {
	case pool.KindStart, pool.KindPromote:
		if !o.chosen(v, before, cfg) && single && !before.InSync.Has(cfg.Primary) && v.ordered != cfg.Primary && !over {
			o.breaks("R5", p, "generation %v starts from a copy that is not in the in-sync set %v", cfg.Gen, before.InSync)
		}
	case pool.KindAttach:
		if !before.DiskOnly || before.InSync != cfg.InSync { // else it is about the memory alone
			o.compareCopies(v, p, cfg)
		}
	case pool.KindFailBack:
		o.points[cfg.VM].failedBack(o.w, p)
	}
	if single {
		o.changedHomes(before, cfg)
		o.points[cfg.VM].fresh = o.points[cfg.VM].fresh || cfg.Cause == pool.KindAddRecovery && cfg.History != before.History
	}
	if single && cfg.Primary != before.Primary && cfg.Cause == pool.KindPromote && before.Secondary != cfg.Primary {
		o.breaks("R2", p, "generation %v promotes a host that was not the secondary of generation %v", cfg.Gen, before.Gen)
	}
	if single && v.ordered == model.NoNode && !cfg.Cause.Recovery() && !v.proposed(cfg) {
		o.breaks("R2", p, "generation %v was made by a proposal of %v for another generation", cfg.Gen, cfg.Cause)
	}
	v.ordered = model.NoNode
	owed := v.exposure != 0 && incidental(cfg.Cause)
	v.exposure = 0
	if cfg.Exposed() && cfg.Level != model.LevelNone && (owed || !goesOn(before, cfg)) {
		v.exposure, v.exposeBy, v.exposeAt = cfg.Gen, cfg.Primary, o.w.now
	}
}

// incidental reports whether a command changes nothing about where the VM runs, or about its mirror.
func incidental(k pool.Kind) bool {
	return k == pool.KindBump || k == pool.KindAddRecovery || k == pool.KindRemoveRecovery
}

// goesOn reports whether an exposed configuration only continues what people were told of before.
func goesOn(before, cfg *pool.Config) bool {
	switch cfg.Cause {
	case pool.KindCreate, pool.KindBump, pool.KindRehome, pool.KindAddRecovery, pool.KindRemoveRecovery:
		return true
	case pool.KindLevel:
		return before.Exposed() && before.Level != model.LevelNone
	}
	return false
}

// proposed reports whether the configuration's proposer asked for it in the generation before it.
func (v *watch) proposed(cfg *pool.Config) bool {
	for i := range v.asked {
		if a := &v.asked[i]; a.by == cfg.By && (a.what == cfg.Cause.String() || a.what == pool.KindFailOver.String()) && a.expect == cfg.Gen-1 {
			return true
		}
	}
	return false
}
