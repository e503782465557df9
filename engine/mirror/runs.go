package mirror

import "holdfast/engine/model"

// Most of a large disk may be holes, and a message for each of their extents would take minutes. So a copy or a sum can cover a run: the
// extent that it names, and some that follow.
//
//	primary: at most so many ──► its copy: so many are holes ──► replica: so many are done ──► primary: those count
//
// Each step may shorten the run, but never to less than its first extent. A runner or a release that knows no runs says 0, and so deals with
// that extent alone. A run doubles while it is complete, so that it holds up no writes to a part of the disk that has data.

// longestRun bounds the extents of a run. The runner bounds its time.
const longestRun = 256

// runAfter returns how many extents to try after so many were holes.
func runAfter(holes uint32) uint32 { return min(2*holes, longestRun) }

// last returns the last extent of a slot.
func (s *copySlot) last() uint32 { return s.extent + max(s.run, 1) - 1 }

// reserveRun extends a slot over the following extents that could get slots of their own now. Writes to them wait from here on.
func (p *Primary) reserveRun(s *copySlot) {
	r := &p.resync
	if p.repairing() || s.parts != nil {
		return
	}
	for s.run = 1; s.run < r.nextRun && p.mayJoinRun(s.extent+s.run); {
		s.run++
	}
}

func (p *Primary) mayJoinRun(x uint32) bool {
	r := &p.resync
	if int(x) >= p.cfg.Extents || !r.dirty.Has(x) || r.touches(x, x) || p.isBusy(x) {
		return false
	}
	parts, differs := p.partsToCopy(x)
	return differs && parts == nil
}

// RunRead must precede DiskDone. It takes how many extents of a run a model.EventDisk says are holes.
func (p *Primary) RunRead(ev *model.Event) {
	if s := p.slot(ev.ID); s != nil {
		s.holes = ev.Run
	}
}

// cutRun leaves a slot at most so many extents, and reports whether it has given any back. Those are copied next, to keep the order.
func (r *resync) cutRun(s *copySlot, most uint32) (shortened bool) {
	reserved := s.last()
	s.run = min(s.run, most)
	if shortened = s.last() < reserved; shortened {
		r.cursor = min(r.cursor, s.last()+1)
	}
	return shortened
}

// runToCompare returns how many extents the next sums may cover. A run ends with the disk and with the round.
func (p *Primary) runToCompare() uint32 {
	c := &p.compare
	if c.urgent.active {
		return 0
	}
	return min(max(c.nextRun, 1), uint32(p.cfg.Extents)-c.extent, uint32(max(p.cfg.Extents-c.done, 1)))
}

// RunWritten must precede DiskDone. It takes how many extents of a run a model.EventDisk says are written.
func (r *Replica) RunWritten(ev *model.Event) {
	for i := range r.answers {
		if a := &r.answers[i]; a.used && a.copy && a.diskID == ev.ID {
			a.written = min(a.run, ev.Run)
		}
	}
}

// writtenRun returns how many extents a MsgCopy has written that has come before.
func (r *Replica) writtenRun(m *model.Message) (n uint32) {
	for n < m.Run && r.copied[m.Count+n] == m.ID {
		n++
	}
	return n
}

// runFits reports whether the extents of a message are on the disk.
func (r *Replica) runFits(m *model.Message) bool {
	return m.Run <= longestRun && int(m.Count)+int(max(m.Run, 1)) <= r.cfg.Extents
}
