package sim

import (
	"errors"
	"slices"
	"time"

	"holdfast/engine/model"
)

// heldWrite is a disk write that waits for its epoch.
type heldWrite struct {
	seq    model.Seq
	epoch  model.Epoch
	sector uint64
	att    *attachment
}

// errNotHeld is why an epoch has a gap.
var errNotHeld = errors.New("no room for a write")

// hold keeps a write until its epoch is applied. A daemon keeps large epochs on the disk, so a full one has no room.
func (p *place) hold(e *model.Effect) {
	att := p.incoming.Take(e.Session, uint64(e.Seq))
	if att == nil || p.health.Full {
		p.w.drop(att)
		p.gaps.Add(e.Seq, errNotHeld)
		return
	}
	p.held = append(p.held, heldWrite{seq: e.Seq, epoch: e.Epoch, sector: e.IO.Sector, att: att})
}

// seal makes the arrived checkpoint and its writes one unit.
func (p *place) seal(e *model.Effect) {
	d := 40 * time.Microsecond
	if e.Flags.Has(model.FlagDurable) {
		d = flushTime
	}
	if p.gaps.Check(e.Seq) == nil {
		p.w.monitor.sealing(p, e.Session, e.Epoch, e.Seq)
	}
	ev := p.w.after(d, classDevice, p.m.id, evSealed)
	ev.vm, ev.incarnation, ev.gen, ev.epoch, ev.flags, ev.id = p.vm.id, p.m.incarnation, model.Gen(e.Seq), e.Epoch, e.Flags, e.Session
}

func (p *place) sealDone(session uint64, last model.Gen, epoch model.Epoch, flags model.Flags) {
	if !p.m.powered || !p.checkpoints.Holds(epoch) {
		return
	}
	durable := flags.Has(model.FlagDurable)
	if p.health.Hang && (durable || len(p.landing) > 0) { // it is waited for
		ev := p.w.after(10*time.Millisecond, classDevice, p.m.id, evSealed)
		ev.vm, ev.incarnation, ev.gen, ev.epoch, ev.flags, ev.id = p.vm.id, p.m.incarnation, last, epoch, flags, session
		return
	}
	if p.gaps.Check(model.Seq(last)) != nil || !p.land() || durable && !p.health.Flush() {
		p.m.tell(&model.Event{Kind: model.EventSealed, VM: p.vm.id, Epoch: epoch, ID: session, Flags: model.FlagError})
		return
	}
	if durable {
		p.flush() // what was applied of earlier epochs
		for i := range p.held {
			if h := &p.held[i]; h.seq <= model.Seq(last) {
				p.journal = append(p.journal, heldWrite{seq: h.seq, epoch: h.epoch, sector: h.sector, att: h.att.share()})
			}
		}
	}
	p.sealed = epoch
	p.gaps.Sealed()
	incarnation := p.m.incarnation
	p.w.stage(StageSealed, p)
	if p.m.incarnation != incarnation || p.m.node == nil {
		return
	}
	p.m.tell(&model.Event{Kind: model.EventSealed, VM: p.vm.id, Epoch: epoch, ID: session})
}

// apply merges the sealed checkpoint into the image and its writes into the disk.
func (p *place) apply(e *model.Effect) {
	arrived, ok := p.checkpoints.Take(e.Epoch)
	if !ok {
		p.w.violation("R3", p.vm.id, p.m.name+" applies a checkpoint that it does not hold")
		return
	}
	if err := p.image.Apply(&arrived.ck); err != nil {
		p.w.violation("R3", p.vm.id, p.m.name+" applies a checkpoint that does not fit: "+err.Error())
	}
	p.imageAt, p.wiped = e.Epoch, false
	p.w.drop(arrived)
	kept := p.held[:0]
	for _, h := range p.held {
		if h.seq > e.Seq {
			kept = append(kept, h)
		} else {
			p.landing = append(p.landing, h)
		}
	}
	p.held = kept
	ev := p.w.add(p.w.now, classDevice, p.m.id, evApplied)
	ev.vm, ev.incarnation, ev.id, ev.epoch, ev.flags = p.vm.id, p.m.incarnation, e.Session, e.Epoch, 0
	if !p.land() && !p.health.Hang {
		ev.flags = model.FlagError
	}
	p.w.monitor.applied(p, e.Session, e.Epoch)
}

// sayApplied tells the engine what became of the writes of a checkpoint, as soon as a disk that hangs goes on.
func (p *place) sayApplied(e *event) {
	if !p.m.powered {
		return
	}
	flags := e.flags
	switch {
	case p.health.Hang && len(p.landing) > 0:
		ev := p.w.after(10*time.Millisecond, classDevice, p.m.id, evApplied)
		ev.vm, ev.incarnation, ev.id, ev.epoch, ev.flags = p.vm.id, p.m.incarnation, e.id, e.epoch, e.flags
		return
	case !p.land():
		flags = model.FlagError
	}
	p.m.tell(&model.Event{Kind: model.EventApplied, VM: p.vm.id, ID: e.id, Epoch: e.epoch, Flags: flags})
}

// land writes to the disk, in their order, what belongs to it by the checkpoints that were applied, and reports whether the
// disk takes it. What it refuses waits here, and everything after it.
func (p *place) land() bool {
	durable := len(p.journal) > 0
	for i := range p.landing {
		h := &p.landing[i]
		if p.health.Hang || !p.health.Write() {
			p.landing = slices.Delete(p.landing, 0, i)
			return false
		}
		if h.att != nil {
			_ = p.disk.Write(h.sector, h.att.sectors, durable && p.forced()) // the range was checked at the primary
		}
		p.w.drop(h.att)
	}
	if len(p.landing) > 0 {
		p.landing = p.landing[:0]
		p.dropJournal()
	}
	return true
}

// dropLanding drops what the disk has not taken.
func (p *place) dropLanding() {
	for i := range p.landing {
		p.w.drop(p.landing[i].att)
	}
	p.landing = p.landing[:0]
}

// dropOpenEpochs drops the checkpoints that are not applied, and their writes (R6).
func (p *place) dropOpenEpochs() {
	for i := range p.held {
		p.w.drop(p.held[i].att)
	}
	p.held = p.held[:0]
	p.gaps.Discard()
	p.checkpoints.Discard()
}

// replay writes what was sealed durably to the disk.
func (p *place) replay() {
	for i := range p.journal {
		h := &p.journal[i]
		if h.att != nil {
			_ = p.disk.Write(h.sector, h.att.sectors, p.forced()) // the range was checked when it was first written
		}
	}
	p.dropJournal()
}

// dropJournal drops the writes that were sealed durably: they are on the disk, or void.
func (p *place) dropJournal() {
	for i := range p.journal {
		p.w.drop(p.journal[i].att)
	}
	p.journal = p.journal[:0]
}
