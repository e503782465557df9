package mirror

import (
	"time"

	"holdfast/engine/model"
	"holdfast/engine/planted"
)

// resync is what it takes to bring the stale copy up to date. At most one copy is stale.
type resync struct {
	target   side   // the stale copy; 0: none under way
	round    uint64 // rises with every end of a resync
	intentID uint64
	intent   model.Bitmap // what is being recorded as intentID
	intentAt model.Time   // since when
	dirty    extentSet    // extents that the stale copy lacks
	total    int          // extents to copy when it began
	cursor   uint32
	nextRun  uint32 // how many extents the next slot may reserve
	slots    []copySlot
	active   int           // slots in use
	took     time.Duration // the last copy of an extent
	pace     pace

	takesParts bool // the replica of this session does

	joinSent, joinFlushed bool

	cleanDue bool // marks may be forgotten
	cleaning bool
	cleanAt  model.Time // from when on lingering marks may be forgotten
	recent   uint64     // the stamp since which a mark counts as used lately
	trim     trim

	unsaved  int          // extents copied since the progress was last saved
	uncopied model.Bitmap // dirty when the flush began that saves it; nil: the flush is one of copies in sync

	sendAt model.Time // MsgResync again
}

// copySlot is one extent being copied.
type copySlot struct {
	used    bool
	waits   bool // for the writes to its extent that were under way
	sent    bool // on its way to the replica, or asked of it
	writing bool // being written to the local copy
	extent  uint32
	run     uint32 // so many extents are reserved; see runs.go
	holes   uint32 // so many of them were found to be holes
	parts   model.Parts
	cost    int64 // what it takes of the window
	id      uint64
	started model.Time
	sending
}

// waitsFor returns the copies that can hold the slot up at present.
func (s *copySlot) waitsFor() side {
	switch {
	case s.waits:
		return local | remote
	case s.sent && !s.writing:
		return remote
	}
	return local
}

func (r *resync) init(cfg *Config) {
	r.dirty = newExtentSet(cfg.Extents)
	r.slots = make([]copySlot, cfg.CopyDepth)
	r.sendAt = model.Never
}

func (r *resync) stop() {
	r.round++
	r.target, r.intentID, r.sendAt = 0, 0, model.Never
	r.joinSent, r.joinFlushed, r.cleaning, r.cleanDue = false, false, false, false
	r.unsaved, r.uncopied, r.trim = 0, nil, trim{}
	r.active, r.nextRun, r.pace = 0, 0, pace{copied: r.pace.copied}
	clear(r.slots)
}

// underWay yields the slots in use.
func (r *resync) underWay(yield func(*copySlot) bool) {
	for i, left := 0, r.active; left > 0 && i < len(r.slots); i++ {
		if s := &r.slots[i]; s.used {
			if left--; !yield(s) {
				return
			}
		}
	}
}

// free ends the use of a slot.
func (r *resync) free(s *copySlot) {
	if s.used {
		r.active--
		r.pace.inFlight -= s.cost
	}
	*s = copySlot{}
}

// touches reports whether one of the extents is being copied right now.
func (r *resync) touches(first, last uint32) bool {
	for s := range r.underWay {
		if first <= s.last() && s.extent <= last {
			return true
		}
	}
	return false
}

// slotOf returns the slot in which an extent is being copied, or nil.
func (r *resync) slotOf(x uint32) *copySlot {
	for s := range r.underWay {
		if s.extent <= x && x <= s.last() {
			return s
		}
	}
	return nil
}

// clean reports whether the stale copy already has all of the extents. If it has
// only some, those count as lacking again, because the write goes to one copy only.
func (r *resync) clean(first, last uint32) bool {
	any := false
	for x := first; x <= last; x++ {
		any = any || r.dirty.Has(x)
	}
	for x := first; any && x <= last; x++ {
		r.dirty.Set(x)
	}
	return !any
}

// intentDone reports whether id is the record that the resync waits for.
func (r *resync) intentDone(id uint64) bool {
	if r.intentID == 0 || id != r.intentID {
		return false
	}
	r.intentID = 0
	return true
}

// Progress returns how many extents the present resync has to copy in all and how many are left.
func (p *Primary) Progress() (total, left int) {
	if p.resync.target == 0 || p.repairing() {
		return 0, 0
	}
	return p.resync.total, p.resync.dirty.Len()
}

// Synced reports that a copy holds everything, and that the guest is told of a write only when the copy has it too.
// Then the copy may be proposed for the in-sync set.
func (p *Primary) Synced() (copyIsLocal, ok bool) {
	r := &p.resync
	return r.target == local, r.target != 0 && p.targetState() == Joined && r.joinFlushed && !p.localFailed && !p.remoteFailed
}

// Open begins a session with the replica, to bring it up to date. If the replica is itself in sync, the session only
// goes on with it after contact was lost. session must be new. incarnation is the incarnation of the replica's node that is meant,
// and no other.
func (p *Primary) Open(now model.Time, session, incarnation uint64, out *model.Effects) {
	p.session, p.incarnation, p.connected, p.refused, p.openedAt = session, incarnation, false, false, now
	p.disks.change(0)
	p.openEpoch.seq, p.openEpoch.stamp = 0, 0
	p.remoteFailed = p.remoteState == InSync
	p.lastSeq = 0
	p.resync.stop()
	if p.remoteState != InSync {
		p.remoteState = Opening
	}
	p.sendOpen(now, out)
}

func (p *Primary) sendOpen(now model.Time, out *model.Effects) {
	m := out.Send(model.MsgResync, p.partner, p.vm)
	m.Gen, m.Session, m.ID = p.gen, p.session, p.incarnation
	p.resync.sendAt = now.Add(p.cfg.Resend)
	p.wakeBy(p.resync.sendAt)
}

// Opening reports how long the replica has not answered the opening of the session.
func (p *Primary) Opening(now model.Time) (waiting time.Duration, opening bool) {
	if p.session == 0 || p.connected {
		return 0, false
	}
	return now.Sub(p.openedAt), true
}

// Intent takes the replica's answer to Open: what it may have written since the copies were equal (R7).
func (p *Primary) Intent(now model.Time, m *model.Message, out *model.Effects) {
	if m.Session != p.session || p.connected || p.session == 0 {
		return
	}
	theirs, ok := model.ParseBitmap(m.Data, p.cfg.Extents)
	if m.Flags.Has(model.FlagError) || !ok {
		return // its disk is not ready; Open is repeated
	}
	p.connected = true
	p.resync.sendAt, p.resync.takesParts = model.Never, m.Count != 0
	p.compare.meet(now, &p.cfg, m)
	if planted.On(planted.IntentNotUnited) {
		theirs.Reset()
	}
	p.missed.markUnverified(theirs)
	if p.remoteState == InSync {
		p.marked.Union(theirs)
		p.resume(now, out)
		return
	}
	p.stampAll(theirs)
	p.marked.Union(theirs)
	p.resync.target = remote
	p.unite(now, theirs, out)
}

// unite records on the local copy what either side may have written; copying begins when that is durable.
func (p *Primary) unite(now model.Time, extents model.Bitmap, out *model.Effects) {
	r := &p.resync
	r.intentID, r.intent, r.intentAt = p.ops.newID(), extents, now
	e := out.Add(model.EffectIntent, p.vm)
	e.ID, e.Data = r.intentID, extents.Bytes()
	p.wakeBy(now.Add(p.cfg.IOTimeout))
}

// stampAll makes the extents count as changed now.
func (p *Primary) stampAll(extents model.Bitmap) {
	for x, ok := extents.Next(0); ok; x, ok = extents.Next(x + 1) {
		p.stamps[x] = p.stamp
	}
}

// resume sends what the only in-sync copy has not acknowledged again, in a new session.
func (p *Primary) resume(now model.Time, out *model.Effects) {
	p.remoteFailed = false
	p.lastSeq = 0 // what was issued since Open was numbered, but not sent
	for i := range p.ops.order {
		o := p.ops.at(i)
		if o.busy&remote == 0 {
			continue
		}
		o.started, o.sending = now, sending{}
		switch o.io.Op {
		case model.OpWrite:
			p.lastSeq++
			o.seq = p.lastSeq
			p.sendWrite(now, o, out)
		case model.OpRead:
			p.sendRead(now, o, out)
		default:
			o.seq = p.lastSeq
			p.sendFlush(now, o, out)
		}
	}
	p.settle(now, out)
	p.wakeBy(now.Add(p.cfg.Resend))
}

// LocalOpened tells that the stale local copy can be used again and may have changed in the
// marked extents. It is brought up to date from the replica.
func (p *Primary) LocalOpened(now model.Time, marked model.Bitmap, out *model.Effects) {
	if p.localState != Absent || p.remoteState != InSync || !p.Connected() {
		return
	}
	p.localFailed = false
	p.recorded.Reset()
	p.recorded.Union(marked)
	p.marked.Union(marked)
	p.stampAll(p.marked.Bitmap)
	p.localState = Opening
	p.resync.stop()
	p.resync.target = local
	p.unite(now, p.marked.Clone(), out)
}

// ResyncAll marks every extent, so that the next resync copies all of them.
func (p *Primary) ResyncAll() {
	all := model.NewBitmap(p.cfg.Extents)
	all.Fill(p.cfg.Extents)
	p.stampAll(all)
	p.marked.Union(all)
	p.missed.markUnverified(all)
}

func (p *Primary) startCopying(now model.Time, out *model.Effects) {
	r := &p.resync
	r.dirty.take(p.marked)
	r.total, r.cursor, r.cleanAt = r.dirty.Len(), 0, now.Add(p.cfg.Linger)
	p.beginLinger()
	if r.target == local {
		p.localState = Copying
	} else {
		p.remoteState = Copying
	}
	out.Notify(model.NoticeResync, p.vm, p.targetNode())
}

// targetNode returns the peer, or NoNode for this host.
func (p *Primary) targetNode() model.NodeID {
	if p.resync.target == remote {
		return p.partner
	}
	return model.NoNode
}

// pump starts the next copies, lets the copy join when none is left, and forgets marks.
func (p *Primary) pump(now model.Time, out *model.Effects) {
	r := &p.resync
	state := p.targetState()
	if p.copying() {
		p.pumpCopies(now, out)
		p.pumpProgress(now, out)
	}
	if r.target != 0 && state == Joined && !r.joinSent && !p.catchingUp() {
		r.joinSent = true
		p.own(now, opJoin, p.stamp, out)
	}
	p.pumpClean(now, out)
	p.pumpCompare(now, out)
}

// targetState returns where the copy stands that is brought up to date.
func (p *Primary) targetState() CopyState {
	if p.resync.target == local {
		return p.localState
	}
	return p.remoteState
}

// catchingUp reports that the target is at work on writes that it need not have: the guest is told that they are done
// without it. A flush that starts now would not cover them.
func (p *Primary) catchingUp() bool {
	if planted.On(planted.JoinOverLate) {
		return false
	}
	for i := range p.ops.order {
		if o := p.ops.at(i); o.isWrite() && o.busy&^o.need&p.resync.target != 0 {
			return true
		}
	}
	return false
}

// joined takes the end of the flush that makes the target durable. If a copy could not do it,
// the session is given up, and the next one tries again.
func (p *Primary) joined(o *op, failed bool) {
	switch {
	case o.round != p.resync.round: // of a resync that was given up
	case failed:
		p.remoteFailed = true
	default:
		p.resync.joinFlushed = true
	}
}

// own starts a flush of the mirror's own. It is about the extents that have not changed since a stamp.
func (p *Primary) own(now model.Time, kind opKind, stamp uint64, out *model.Effects) {
	o := p.ops.add(kind)
	o.io.Op = model.OpFlush
	o.stamp, o.round = stamp, p.resync.round
	if kind == opStable && p.hold && p.resync.trim.running && p.resync.trim.atOnce {
		o.earlierEpochs, o.stamp = true, min(stamp, p.openEpoch.stamp)
	}
	p.issueFlush(now, o, out)
	p.finish(o, out)
}

// wakeResync sends again what was not answered and gives up a copy that takes too long.
func (p *Primary) wakeResync(now model.Time, out *model.Effects) {
	r := &p.resync
	if now >= r.sendAt {
		p.sendOpen(now, out)
	} else if r.sendAt != model.Never {
		p.wakeBy(r.sendAt)
	}
	if late := p.working.deadline(local, r.intentAt, p.cfg.IOTimeout); r.intentID != 0 && now >= late {
		p.giveUpTarget()
		return
	} else if r.intentID != 0 {
		p.wakeBy(late)
	}
	for s := range r.underWay {
		deadline := p.working.deadline(s.waitsFor(), s.started, 2*p.cfg.IOTimeout)
		if now >= deadline {
			if p.repairing() && !s.writing && (r.target == local || !s.sent) {
				p.endRepairing(now) // the fault is not that of the copy that is mended
				return
			}
			p.giveUpTarget()
			return
		}
		if s.sent && !s.writing && now >= s.due() {
			if r.target == local {
				p.askExtent(now, s, out)
			} else {
				p.sendCopy(now, s, out)
			}
		}
		p.wakeAfter(now, s.due())
		p.wakeBy(deadline)
	}
}

// giveUpTarget ends a resync that does not get on; the node begins another one.
func (p *Primary) giveUpTarget() {
	if p.resync.target == local {
		p.localFailed = true
	} else {
		p.remoteFailed = true
	}
}
