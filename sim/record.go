package sim

import (
	"holdfast/engine/mirror"
	"holdfast/engine/model"
	"holdfast/engine/runner"
)

// keepsRecords reports whether a record is stored with this copy (R11).
func (p *place) keepsRecords() bool { return p.vm.shared == nil }

// readRecord returns the record for an opening of the copy, and makes one if there is none.
func (p *place) readRecord() *model.CopyRecord {
	cfg := p.w.monitor.vms[p.vm.id].newest()
	if !p.keepsRecords() {
		p.record = &model.CopyRecord{} // as a later release would find it
		return nil
	}
	isNew := cfg.InSync == model.Nodes(p.m.id) && !p.restored
	facts := runner.CopyFacts{Exists: p.record != nil}
	switch facts.State().Next(runner.OpenRequest(isNew, cfg.InSync.Has(p.m.id))) {
	case runner.ActionBegin:
		origin := p.w.nextIncarnation()
		p.record = &model.CopyRecord{Origin: origin, History: []model.Branch{{Gen: cfg.Gen, ID: origin}}, Progress: model.FirstProgress}
	case runner.ActionCreate:
		p.record = &model.CopyRecord{Partial: true}
	}
	return p.record
}

// storeRecord performs an EffectRecord.
func (p *place) storeRecord(e *model.Effect) {
	p.record = e.Copy
	ev := p.w.after(flushTime, classDevice, p.m.id, evRecorded)
	ev.vm, ev.incarnation, ev.id = p.vm.id, p.m.incarnation, e.ID
}

// checkPermit checks that the gate has allowed an effect that overwrites the copy.
func (p *place) checkPermit(e *model.Effect) {
	if _, err := mirror.Gate(e.Proof); err != nil && p.keepsRecords() {
		p.w.monitor.breaks("R11", p, "its copy is overwritten without proof: %v", err)
	}
}

// removal returns what becomes of the copy at an EffectErase. The daemon asks a host with a copy in sync for its record, until one
// answers; here that record is at hand.
func (p *place) removal(e *model.Effect, incomplete bool) runner.CopyAction {
	facts := runner.CopyFacts{Exists: p.record != nil && p.keepsRecords(), Ahead: p.made >= e.Gen || p.recovery.since > e.Gen}
	proof := &model.Proof{Host: p.m.id, Copy: p.record, Confirmed: e.Proof != nil && e.Proof.Confirmed, Incomplete: incomplete}
	if source := p.w.nodes[p.w.monitor.vms[p.vm.id].newest().InSync.First()]; source != nil && source.vms[p.vm.id] != nil {
		proof.Source = source.vms[p.vm.id].record
	}
	request, _ := runner.RemoveRequest(proof)
	return facts.State().Next(request)
}

// keepCopy has the engine told of a copy that stays in spite of an EffectErase. flags are those of EventKept.
func (p *place) keepCopy(flags model.Flags) {
	ev := p.w.after(openTime, classDevice, p.m.id, evKept)
	ev.vm, ev.incarnation, ev.flags = p.vm.id, p.m.incarnation, flags
}

func (p *place) sayOfRecord(e *event) {
	switch {
	case e.incarnation != p.m.incarnation:
	case e.kind == evRecorded:
		p.m.tell(&model.Event{Kind: model.EventRecorded, VM: p.vm.id, ID: e.id})
	default:
		p.m.tell(&model.Event{Kind: model.EventKept, VM: p.vm.id, Flags: e.flags})
	}
}

// acceptLoss is the operator who has overridden the quorum, and so accepted in a script that earlier writes are lost. The pool
// asks again before it overwrites them. What was written in a rival history, or after an override of its own, needs another word.
func (w *World) acceptLoss(m *member, n *model.Notice) {
	if n.Kind != model.NoticeDiverged || n.Gen.Era() == 0 || m.overrode || m.place(n.VM).diverged {
		return
	}
	w.submit(m.id, model.Command{Kind: model.CommandDiscardCopy, VM: n.VM, Node: m.id, Within: persistent})
}
