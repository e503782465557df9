package sim

import (
	"holdfast/engine/mirror"
	"holdfast/engine/model"
)

// keepsRecords reports whether the member's release stores a record with this copy (R11).
func (p *place) keepsRecords() bool { return p.vm.shared == nil && !p.m.first }

// readRecord returns the record for an opening of the copy, and makes one if there is none.
func (p *place) readRecord() *model.CopyRecord {
	cfg := p.w.monitor.vms[p.vm.id].newest()
	switch {
	case !p.keepsRecords():
		p.record = &model.CopyRecord{} // as a later release would find it
		return nil
	case p.record != nil:
	case cfg.InSync == model.Nodes(p.m.id) && !p.restored: // the VM is new
		origin := p.w.nextLife()
		p.record = &model.CopyRecord{Origin: origin, History: []model.Branch{{Gen: cfg.Gen, ID: origin}}}
	default:
		p.record = &model.CopyRecord{Partial: true}
	}
	return p.record
}

// storeRecord performs an EffectRecord.
func (p *place) storeRecord(e *model.Effect) {
	p.record = e.Copy
	ev := p.w.after(flushTime, classDevice, p.m.id, evRecorded)
	ev.vm, ev.life, ev.id = p.vm.id, p.m.life, e.ID
}

// checkPermit checks that the gate has allowed an effect that overwrites the copy.
func (p *place) checkPermit(e *model.Effect) {
	if _, err := mirror.Gate(e.Proof); err != nil && p.keepsRecords() {
		p.w.monitor.breaks("R11", p, "its copy is overwritten without proof: %v", err)
	}
}

// obsolete reports whether the gate allows the copy to be deleted. The daemon asks a host with a copy in sync for its record, until
// one answers; here that record is at hand.
func (p *place) obsolete(given *model.Proof) bool {
	if p.record == nil || !p.keepsRecords() {
		return true
	}
	proof := &model.Proof{Host: p.m.id, Copy: p.record, Confirmed: given != nil && given.Confirmed}
	if source := p.w.nodes[p.w.monitor.vms[p.vm.id].newest().InSync.First()]; source != nil && source.vms[p.vm.id] != nil {
		proof.Source = source.vms[p.vm.id].record
	}
	_, err := mirror.Gate(proof)
	return err == nil
}

// keepCopy has the engine told of a copy that stays in spite of an EffectErase.
func (p *place) keepCopy() {
	ev := p.w.after(openTime, classDevice, p.m.id, evKept)
	ev.vm, ev.life = p.vm.id, p.m.life
}

func (p *place) sayOfRecord(e *event) {
	switch {
	case e.life != p.m.life:
	case e.kind == evRecorded:
		p.m.tell(&model.Event{Kind: model.EventRecorded, VM: p.vm.id, ID: e.id})
	default:
		p.m.tell(&model.Event{Kind: model.EventKept, VM: p.vm.id})
	}
}

// acceptLoss is the operator who has overridden the quorum, and so accepted in a script that earlier writes are lost. The pool
// asks again before it overwrites them. What was written in a rival history, or after an override of its own, needs another word.
func (w *World) acceptLoss(m *member, n *model.Notice) {
	if n.Kind != model.NoticeDiverged || n.Gen.Era() == 0 || m.overrode || m.place(n.VM).diverged {
		return
	}
	w.order(m.id, model.Order{Kind: model.OrderDiscardCopy, VM: n.VM, Node: m.id, Within: persistent})
}
