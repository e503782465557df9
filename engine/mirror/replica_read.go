package mirror

import "holdfast/engine/model"

// answer is a read or an extent copy under way.
type answer struct {
	used   bool
	copy   bool
	sum    bool
	full   bool // a read of a whole extent
	diskID uint64
	id     uint64
	extent uint32

	run, written uint32 // the extents of a run, and how many of them are on the disk
}

// Read serves the primary from this copy.
func (r *Replica) Read(m *model.Message, out *model.Effects) {
	a := r.answer(m, false)
	if a == nil || m.Session != r.session {
		return
	}
	a.diskID, a.full = r.newID(), m.Flags.Has(model.FlagFull)
	e := out.Add(model.EffectDiskRead, r.vm)
	e.ID, e.Node, e.IO, e.Session, e.Seq, e.Flags = a.diskID, m.From, m.IO, m.Session, model.Seq(m.ID), m.Flags
}

// Sum says what the copy has in an extent, once the writes that the primary names are on the disk. Until then it is asked again.
func (r *Replica) Sum(m *model.Message, out *model.Effects) {
	if m.Session != r.session || !r.runFits(m) || r.done < m.Seq || !r.onDisk(m.Seq) {
		return
	}
	if a := r.answer(m, false); a != nil {
		a.sum, a.diskID = true, r.newID()
		e := out.Add(model.EffectExtentSum, r.vm)
		e.ID, e.Count, e.Flags, e.Seq, e.Run = a.diskID, m.Count, m.Flags&model.FlagFinal, model.Seq(m.Epoch), m.Run
	}
}

// SumDone takes the sum id of this copy, and reports whether it is one.
func (r *Replica) SumDone(ev *model.Event, out *model.Effects) bool {
	for i := range r.answers {
		a := &r.answers[i]
		if !a.used || !a.sum || a.diskID != ev.ID {
			continue
		}
		m := out.Send(model.MsgSummed, r.primary, r.vm)
		m.Session, m.ID, m.Seq, m.Flags, m.Run = r.session, a.id, model.Seq(ev.Sum), ev.Flags, ev.Run
		a.used = false
		return true
	}
	return false
}

// Copy writes an extent that this copy lacks. A repetition of one that is on the disk
// already is only answered: the guest may have written to the extent since.
func (r *Replica) Copy(m *model.Message, out *model.Effects) {
	if m.Session != r.session || int(m.Count) >= len(r.copied) || !r.runFits(m) {
		return
	}
	if m.ID <= r.copied[m.Count] {
		c := out.Send(model.MsgCopied, r.primary, r.vm)
		c.Session, c.ID, c.Count, c.Run = r.session, m.ID, m.Count, r.writtenRun(m)
		return
	}
	if m.Gen < r.wroteIn {
		return // it may be a repair that was given up, and that a write has overtaken; any other comes again
	}
	a := r.answer(m, true)
	if a == nil {
		return
	}
	a.diskID = r.newID()
	e := out.Add(model.EffectExtentWrite, r.vm)
	e.ID, e.Count, e.Session, e.Seq, e.Data, e.Run = a.diskID, m.Count, m.Session, model.Seq(m.ID), m.Parts, m.Run
}

// overwrites reports whether a copy is on its way to the disk in an extent of a write. The primary keeps the two apart, except that it
// gives up a repair when its own disk fails. That repair's older data must not land on top of the write (R4).
func (r *Replica) overwrites(write *model.IO) bool {
	first, last := write.Extents(r.cfg.ExtentSectors)
	for i := range r.answers {
		if a := &r.answers[i]; a.used && a.copy && first < a.extent+max(a.run, 1) && a.extent <= last {
			return true
		}
	}
	return false
}

// answer returns a free place for the request m, or nil if it is under way already.
func (r *Replica) answer(m *model.Message, copy bool) *answer {
	var free *answer
	for i := range r.answers {
		a := &r.answers[i]
		if a.used && a.id == m.ID {
			return nil
		}
		if !a.used && free == nil {
			free = a
		}
	}
	if free == nil && len(r.answers) < window {
		r.answers = append(r.answers, answer{})
		free = &r.answers[len(r.answers)-1]
	}
	if free != nil && m.Session == r.session {
		*free = answer{used: true, copy: copy, id: m.ID, extent: m.Count, run: m.Run}
	}
	return free
}

func (r *Replica) answered(id uint64, failed bool, out *model.Effects) bool {
	for i := range r.answers {
		a := &r.answers[i]
		if !a.used || a.diskID != id {
			continue
		}
		kind := model.MsgReadDone
		if a.copy {
			kind = model.MsgCopied
		}
		m := out.Send(kind, r.primary, r.vm)
		m.Session, m.ID, m.Count = r.session, a.id, a.extent
		if a.full {
			m.Flags = model.FlagFull
		}
		switch {
		case failed:
			m.Flags |= model.FlagError
			r.failed = r.failed || a.copy
		case a.copy:
			m.Run = a.written
			for i := range max(a.written, 1) {
				r.copied[a.extent+i] = a.id
			}
		}
		a.used = false
		return true
	}
	return false
}
