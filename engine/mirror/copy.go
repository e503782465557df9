package mirror

import (
	"slices"

	"holdfast/engine/model"
	"holdfast/engine/planted"
)

// pumpCopies starts the next copies. When none is left and none under way the target joins.
func (p *Primary) pumpCopies(now model.Time, out *model.Effects) {
	r := &p.resync
	for s := range r.underWay {
		if s.waits && !p.isBusy(s.extent) {
			p.beginCopy(now, s, out)
		}
	}
	for r.active < len(r.slots) && p.hasRoom(p.cfg.leastCost()) && p.startNextCopy(now, out) {
	}
	early := planted.On(planted.AttachEarly) && r.dirty.Len() <= r.total/2
	if (r.dirty.Len() == 0 && r.active == 0) || early {
		r.dirty.Reset()
		if r.target == local {
			p.localState = Joined
		} else {
			p.remoteState = Joined
		}
		out.Notify(model.NoticeCopied, p.vm, p.targetNode())
		p.settle(now, out)
	}
}

// startNextCopy reports whether it has dealt with one more extent. One that the guest is writing to comes last. Its slot holds up
// further writes, because they might overlap for ever.
func (p *Primary) startNextCopy(now model.Time, out *model.Effects) bool {
	r := &p.resync
	x, ok := p.nextDirty(func(x uint32) bool { return !p.isBusy(x) })
	busy := !ok
	if busy {
		if x, ok = p.nextDirty(p.differs); !ok {
			return false
		}
	}
	parts, differs := p.partsToCopy(x)
	if busy {
		parts = nil // there may be more by then
	}
	switch {
	case !differs: // it was marked ahead of a write, or its writes are on both copies
		r.dirty.Clear(x)
	case p.hasRoom(p.cfg.cost(parts)) && busy:
		p.takeSlot(now, x, parts).waits = true
		p.wakeBy(now.Add(2 * p.cfg.IOTimeout))
	case p.hasRoom(p.cfg.cost(parts)):
		p.startCopy(now, x, parts, out)
	default:
		return false
	}
	r.cursor = x + 1
	return true
}

// partsToCopy returns what the target lacks of a dirty extent; nil: all of it.
func (p *Primary) partsToCopy(x uint32) (parts model.Parts, differs bool) {
	if p.copiesBlocks() {
		return p.missed.partsOf(x)
	}
	return nil, true
}

func (p *Primary) differs(x uint32) bool {
	_, differs := p.partsToCopy(x)
	return differs
}

func (p *Primary) isBusy(x uint32) bool { return p.writesTo(x, phaseIssued, phaseDone) }

// nextDirty returns the first extent from the cursor on that is to be copied, has no slot, and is eligible.
func (p *Primary) nextDirty(eligible func(x uint32) bool) (uint32, bool) {
	r := &p.resync
	for _, span := range [2][2]uint32{{r.cursor, uint32(p.cfg.Extents)}, {0, r.cursor}} {
		for x := span[0]; x < span[1]; x++ {
			var ok bool
			if x, ok = r.dirty.Next(x); !ok || x >= span[1] {
				break
			}
			if s := r.slotOf(x); s != nil {
				x = s.last()
			} else if eligible(x) {
				return x, true
			}
		}
	}
	return 0, false
}

// writesTo reports whether a write that marks extent x is under way in one of the phases.
func (p *Primary) writesTo(x uint32, phases ...opPhase) bool {
	for i := range p.ops.order {
		if o := p.ops.at(i); o.isWrite() && slices.Contains(phases, o.phase) {
			if first, last := p.cfg.intentOf(&o.io, o.beyond); first <= x && x <= last {
				return true
			}
		}
	}
	return false
}

// takeSlot needs a free one.
func (p *Primary) takeSlot(now model.Time, x uint32, parts model.Parts) *copySlot {
	r := &p.resync
	s := &r.slots[slices.IndexFunc(r.slots, func(s copySlot) bool { return !s.used })]
	*s = copySlot{used: true, extent: x, parts: parts, cost: p.cfg.cost(parts), id: p.ops.newID(), started: now}
	r.active++
	r.pace.inFlight += s.cost
	return s
}

func (p *Primary) startCopy(now model.Time, x uint32, parts model.Parts, out *model.Effects) {
	p.beginCopy(now, p.takeSlot(now, x, parts), out)
}

// beginCopy reads the extent of a slot, to which no write is under way.
func (p *Primary) beginCopy(now model.Time, s *copySlot, out *model.Effects) {
	r := &p.resync
	if s.waits {
		s.parts, _ = p.partsToCopy(s.extent)
		s.waits, s.started = false, now
		// The rest of its room may be needed for the next extent, with which it has to be copied if writes span both.
		cost := p.cfg.cost(s.parts)
		r.pace.inFlight += cost - s.cost
		s.cost = cost
	}
	if r.target == local {
		s.sent = true
		p.askExtent(now, s, out)
	} else {
		p.reserveRun(s)
		e := out.Add(model.EffectExtentRead, p.vm)
		e.ID, e.Count, e.Session, e.Data, e.Run = s.id, s.extent, p.session, s.parts, s.run
	}
	p.wakeBy(now.Add(p.cfg.Resend))
}

func (p *Primary) askExtent(now model.Time, s *copySlot, out *model.Effects) {
	s.went(now, max(p.cfg.Resend, 2*p.resync.took), p.cfg.IOTimeout)
	m := out.Send(model.MsgRead, p.partner, p.vm)
	m.Gen, m.Session, m.ID, m.Count, m.Flags = p.gen, p.session, s.id, s.extent, model.FlagFull
	if c := &p.compare; p.repairing() && c.filling && c.byBlock&remote != 0 {
		m.Flags |= model.FlagUnsure
	}
	m.IO = model.IO{ID: s.id, Op: model.OpRead, Sector: uint64(s.extent) * uint64(p.cfg.ExtentSectors), Count: p.cfg.ExtentSectors}
}

func (p *Primary) sendCopy(now model.Time, s *copySlot, out *model.Effects) {
	s.went(now, max(p.cfg.Resend, 2*p.resync.took), p.cfg.IOTimeout)
	m := out.Send(model.MsgCopy, p.partner, p.vm)
	m.Gen, m.Session, m.Count, m.ID, m.Parts, m.Run = p.gen, p.session, s.extent, s.id, s.parts, s.run
}

func (p *Primary) slot(id uint64) *copySlot {
	for s := range p.resync.underWay {
		if s.id == id {
			return s
		}
	}
	return nil
}

// copyDiskDone handles the end of a local operation that belongs to a copy.
func (p *Primary) copyDiskDone(now model.Time, id uint64, failed bool, out *model.Effects) bool {
	s := p.slot(id)
	switch {
	case s == nil:
		return false
	case failed && p.resync.target == remote && p.repairing():
		p.unmendable(now, out)
	case failed && s.parts != nil: // a whole extent can travel with a list of its bad blocks
		p.missed.markExtentUnverified(s.extent)
		p.resync.free(s)
		p.settle(now, out)
	case failed && p.resync.target == remote:
		// The source cannot read the extent. The copy stays stale; the node tries again later.
		p.remoteFailed = true
		p.sayUnfit("the last copy in sync cannot read a block; the other one cannot be completed until the guest overwrites it", out)
	case failed:
		p.localFailed = true
	case p.resync.target == remote:
		s.sent = true
		shortened := p.resync.cutRun(s, s.holes)
		p.sendCopy(now, s, out)
		if shortened { // writes may be waiting for the other extents
			p.resync.nextRun = runAfter(s.run)
			p.settle(now, out)
		}
	default:
		p.copied(now, s, out)
	}
	return true
}

// copyReadDone handles the replica's answer for an extent that the local copy lacks.
func (p *Primary) copyReadDone(now model.Time, m *model.Message, out *model.Effects) bool {
	s := p.slot(m.ID)
	switch {
	case s == nil:
		return false
	case m.Flags.Has(model.FlagError) && p.repairing():
		p.unmendable(now, out)
	case m.Flags.Has(model.FlagError):
		p.localFailed = true
	case !s.writing:
		s.writing = true
		e := out.Add(model.EffectExtentWrite, p.vm)
		e.ID, e.Count, e.Session, e.Seq = s.id, s.extent, p.session, model.Seq(s.id)
		if p.repairing() && p.compare.filling {
			e.Flags = model.FlagUnsure
		}
	}
	return true
}

// Copied takes the replica's word that it wrote an extent durably.
func (p *Primary) Copied(now model.Time, m *model.Message, out *model.Effects) {
	s := p.slot(m.ID)
	if s == nil || m.Session != p.session {
		return
	}
	if m.Flags.Has(model.FlagError) {
		p.remoteFailed = true
		return
	}
	p.resync.cutRun(s, m.Run)
	p.resync.nextRun = runAfter(s.run)
	p.copied(now, s, out)
}

func (p *Primary) copied(now model.Time, s *copySlot, out *model.Effects) {
	p.resync.took = now.Sub(s.started)
	for x := s.extent; x <= s.last(); x++ {
		p.resync.dirty.Clear(x)
		p.resync.unsaved++
		p.resync.pace.copied += s.cost
		p.missed.clear(x)
	}
	p.adapt(s.cost)
	p.resync.free(s)
	if p.repairing() {
		p.repaired(now, out)
	}
	p.settle(now, out)
}
