package sim

import (
	"slices"

	"holdfast/engine"
	"holdfast/engine/model"
	"holdfast/engine/pool"
)

// Members that were declared dead may return while nobody can tell them of the override. What they decide then breaks no
// rule: it is a rival history. The rule is that the pool overwrites neither history's writes before an operator has
// chosen (R5).

// rivals reports whether a configuration of an era that is over belongs to a rival history, and takes it down.
func (o *monitor) rivals(m *member, v *watch, cfg *pool.Config) bool {
	if slices.Contains(v.rival, *cfg) {
		return true
	}
	override := slices.IndexFunc(v.truth, func(c pool.Config) bool { return c.Gen.Era() > cfg.Gen.Era() })
	if m.began < v.since[override] {
		return false // it was not dead
	}
	for _, other := range o.w.nodes[1:] {
		if other.running() && other.node.Pool().VM(cfg.VM).Gen.Era() > cfg.Gen.Era() && o.w.connected(other.id, m.id) {
			return false
		}
	}
	if n := len(v.rival); n > 0 && cfg.Gen <= v.rival[n-1].Gen {
		return cfg.Gen < v.rival[n-1].Gen // the monitor missed it, or there are two of one generation
	}
	v.rival = append(v.rival, *cfg)
	return true
}

// inRival reports whether a generation belongs to the VM's rival history.
func (v *watch) inRival(gen model.Gen) bool {
	return len(v.rival) > 0 && gen.Era() == v.rival[0].Gen.Era() && gen >= v.rival[0].Gen
}

// newestFor returns the newest configuration of the history that a generation belongs to.
func (v *watch) newestFor(gen model.Gen) pool.Config {
	if v.inRival(gen) {
		return v.rival[len(v.rival)-1]
	}
	return v.newest()
}

// wrote takes down in which history a guest was told that a write is done.
func (o *monitor) wrote(p *place) {
	p.wroteIn = p.inst.gen
	p.diverged = p.diverged || o.vms[p.vm.id].inRival(p.inst.gen)
}

// chosen reports whether cfg has the VM go on from the copy of the rival history. The other one has diverged then, if it
// was written to.
func (o *monitor) chosen(v *watch, before, cfg *pool.Config) bool {
	p := o.w.nodes[cfg.Primary].place(cfg.VM)
	if cfg.Cause != pool.KindStart || cfg.Primary == before.Primary || !p.diverged {
		return false
	}
	other := o.w.nodes[before.Primary].place(cfg.VM)
	p.diverged, other.diverged = false, other.wroteIn.Era() == cfg.Gen.Era()
	v.voids = true
	o.forgetVoid(v, cfg)
	return true
}

// overwrites checks that a resync, or a recovery point, does not go to a copy that has diverged.
func (o *monitor) overwrites(p *place) {
	if v := &o.vms[p.vm.id]; p.diverged && !v.inRival(p.learnt) {
		p.diverged = false
		o.breaks("R5", p, "its copy has acknowledged writes of another history, and is overwritten although no operator chose so")
	}
}

// DiscardCopy is the operator's command to give up a host's diverged copy of a VM.
func (w *World) DiscardCopy(id model.NodeID, vm model.VMID) {
	if p := w.nodes[id].vms[vm]; p != nil {
		p.diverged = false
	}
	w.toPool(model.Command{Kind: model.CommandDiscardCopy, VM: vm, Node: id})
}

// Unheard reports whether the system disk of some host says that a guest wrote there while the given host was unheard.
func (w *World) Unheard(id model.NodeID) bool {
	for _, m := range w.nodes[1:] {
		node, err := engine.New(w.opt.engineConfig(m.id), m.store.Snapshot().Records(nil))
		if err == nil && node.Unheard().Has(id) {
			return true
		}
	}
	return false
}
