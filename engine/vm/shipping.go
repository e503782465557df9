package vm

import (
	"time"

	"holdfast/engine/dr"
	"holdfast/engine/mirror"
	"holdfast/engine/model"
	"holdfast/engine/pair"
)

// shipping sends what the guest writes to the VM's recovery copy, and keeps the record of what that may lack.
type shipping struct {
	*common
	disk    *disk
	pairing *pairing

	source      *dr.Source   // while the VM runs here and has a recovery copy
	openAt      model.Time   // no stream is opened before
	incarnation uint64       // of the copy's host, when it was last heard
	lacking     model.Bitmap // what the copy may lack when the source begins
	late        bool         // the point is older than its target, and that was said
	said        bool         // that it is within its target was said

	last     *dr.Source // ships the last point of an instance that was ended for a fail-back
	returnBy model.Time // when to give that up
}

// begin notes, when an instance begins to run here, what the recovery copy may lack.
func (s *shipping) begin(marks model.Bitmap) {
	extents := s.disk.space().Extents
	s.end()
	s.lacking = model.NewBitmap(extents)
	if marks == nil || s.disk.changed == nil {
		s.lacking.Fill(extents)
		return
	}
	s.lacking.Union(marks)
	s.lacking.Union(s.disk.changed)
}

func (s *shipping) end() { s.source, s.lacking = nil, nil }

// current returns the source of the VM, which runs here in the generation gen; nil if it is to have none.
func (s *shipping) current(gen model.Gen) *dr.Source {
	if o := s.source; o != nil && (o.Target() != s.cfg.Recovery || o.History() != s.cfg.History || o.Era() != gen.Era()) {
		o.Close(s.out())
		s.source = nil
	}
	if s.source != nil || s.cfg.Recovery == model.NoNode || s.disk.mirror == nil {
		return s.source
	}
	lacking := s.lacking
	if lacking == nil {
		lacking = model.NewBitmap(s.disk.space().Extents)
	}
	s.source = dr.NewSource(s.now(), s.id, s.disk.recoverySpace(), s.cfg.Recovery, gen, s.cfg.History, lacking, s.node.Token())
	s.late, s.said = false, false
	for _, io := range s.disk.mirror.Writes() {
		s.source.Underway(&io)
	}
	if p := s.pairing.primary; p.Checkpoints() && p.State() == pair.Holding {
		s.source.Await()
	}
	return s.source
}

// request takes a guest's request before the mirror does.
func (s *shipping) request(io *model.IO, flags model.Flags, gen model.Gen) {
	if io.Op != model.OpWrite {
		return
	}
	switch o := s.current(gen); {
	case o == nil:
	case flags.Has(model.FlagFull):
		o.WriteUnkept(io, s.out())
	default:
		o.Write(io, s.out())
	}
}

// done takes the outcome of a disk operation, and reports whether it was one of the source.
func (s *shipping) done(ev *model.Event) bool {
	return s.source != nil && s.source.DiskDone(s.now(), ev.ID, ev.Flags.Has(model.FlagError), s.out())
}

// reopened takes that the local copy is being opened again, which ends what was read from it.
func (s *shipping) reopened() {
	for _, o := range []*dr.Source{s.source, s.last} {
		if o != nil {
			o.Reopened(s.now(), s.out())
		}
	}
}

// effect takes what an effect of this step says about the guest's writes, and keeps the change record.
func (s *shipping) effect(e *model.Effect) {
	now, out := s.now(), s.out()
	switch e.Kind {
	case model.EffectForget:
		s.recorded(e.Data)
		return
	case model.EffectExtentWrite:
		for x := e.Count; x < e.Count+max(e.Run, 1); x++ {
			if s.disk.changed != nil && int(x) < s.disk.space().Extents {
				s.disk.changed.Set(x)
			}
		}
		return
	}
	if s.source == nil {
		return
	}
	epochs := s.byEpochs()
	switch {
	case e.Kind == model.EffectComplete && e.IO.Op == model.OpWrite:
		s.source.Completed(now, e.IO.ID, e.Flags.Has(model.FlagError), out)
	case e.Kind == model.EffectPass:
		s.source.Exposed(now, out)
	case e.Kind == model.EffectHold && epochs:
		s.source.Await()
	case e.Kind == model.EffectRelease && epochs:
		s.source.Acknowledged(now, e.Epoch, out)
	}
}

// byEpochs reports whether the other home may go on from a checkpoint, which a recovery point must not be ahead of.
func (s *shipping) byEpochs() bool {
	return s.cfg.Level == model.LevelFT || s.pairing.primary != nil && s.pairing.primary.Checkpoints()
}

// boundary takes that an epoch has ended: a point may have its writes when the other home has its checkpoint.
func (s *shipping) boundary(epoch model.Epoch) {
	if s.source != nil && s.byEpochs() && s.pairing.primary.State() == pair.Holding {
		s.source.Boundary(epoch)
	}
}

// recordRead takes the change record that was found beside the opened copy.
func (s *shipping) recordRead(data []byte) {
	extents := s.disk.space().Extents
	changed, ok := model.ParseBitmap(data, extents)
	if !ok {
		changed = model.NewBitmap(extents)
		changed.Fill(extents) // nothing is known
	}
	s.disk.readChanges(changed)
}

// recorded notes that write intent went to the change record.
func (s *shipping) recorded(data []byte) {
	extents, ok := model.ParseBitmap(data, s.disk.space().Extents)
	if !ok {
		return
	}
	if s.disk.changed != nil {
		s.disk.changed.Union(extents)
	}
	if s.source != nil {
		s.source.Recorded(extents)
	}
}

// unchanged takes what a durable point has out of the change records of both homes. While extents are copied the other
// home keeps its record. The guest may write to an extent before it is copied, and that write has no number there. A
// word that comes late would take away what the copy put into the record.
func (s *shipping) unchanged(data []byte, gen model.Gen) {
	s.clear(data)
	if m := s.disk.mirror; m != nil && m.Connected() && m.Remote() >= mirror.Joined {
		tell := s.out().Send(model.MsgChanged, m.Partner(), s.id)
		tell.Gen, tell.Session, tell.Seq, tell.Data = gen, m.Session(), m.LastSeq(), data
	}
}

func (s *shipping) clear(data []byte) {
	extents, ok := model.ParseBitmap(data, s.disk.space().Extents)
	if ok && s.disk.changed != nil {
		s.disk.changed.Subtract(extents)
	}
}

// clearedBy takes the primary's word on what the recovery copy has. It does not count for what was written since.
func (s *shipping) clearedBy(m *model.Message) {
	extents, ok := model.ParseBitmap(m.Data, s.disk.space().Extents)
	if r := s.disk.replica; !ok || r == nil || m.From != s.cfg.Primary || !r.Unchanged(m.Session, m.Seq, extents) {
		return
	}
	data := extents.Bytes()
	s.clear(data)
	s.out().Add(model.EffectChanged, s.id).Data = data
}

// ship keeps a stream to the recovery copy open, and says how old its point is.
func (s *shipping) ship(gen model.Gen) {
	o := s.current(gen)
	if o == nil {
		return
	}
	o.SetGen(gen)
	o.Blind(s.now(), !s.disk.readable(), s.out())
	peer := s.node.Peer(o.Target())
	if peer.Answers() && peer.Incarnation != s.incarnation {
		// A restart ends the stream, and may have cost the copy. Until the guest writes again, nothing else would show that.
		if s.incarnation = peer.Incarnation; o.Connected() {
			o.Close(s.out())
		}
	}
	if o.State() == dr.Closed && peer.Answers() {
		if s.now() < s.openAt {
			s.lookAgain(s.openAt)
		} else {
			s.openAt = s.now().Add(s.Timing.RepairEvery)
			o.Open(s.now(), s.node.Session(), s.out())
		}
	}
	s.sayAge(gen)
}

// sayAge tells people when the recovery point becomes older than its target, and when it is within it again.
func (s *shipping) sayAge(gen model.Gen) {
	o, target := s.source, time.Duration(s.cfg.TargetMS)*time.Millisecond
	switch late := o.Age(s.now()) > target; {
	case late && !s.late:
		s.late, s.said = true, false
		notice := s.notify(model.NoticeRecoveryLate, o.Target())
		notice.Gen, notice.Epoch = gen, o.Point()
		notice.Detail = "the recovery copy is more than its target of " + target.String() + " behind; check the links to its place and its disk"
	case !late && !s.said && o.State() == dr.Shipping:
		s.late, s.said = false, true
		notice := s.notify(model.NoticeRecoveryPoint, o.Target())
		notice.Gen, notice.Epoch = gen, o.Point()
	}
}

func (s *shipping) nextWake() model.Time {
	at := model.Never
	if s.source != nil {
		at = s.source.NextWake()
		if !s.late {
			at = min(at, s.source.LackSince().Add(time.Duration(s.cfg.TargetMS)*time.Millisecond+1))
		}
	}
	if s.last != nil {
		at = min(at, s.last.NextWake(), s.returnBy)
	}
	return at
}

// wake does what is due. People are told of a late point whatever else becomes of the VM, such as a guest that hangs.
func (s *shipping) wake(gen model.Gen) {
	if s.source != nil {
		s.sayAge(gen)
	}
	for _, o := range []*dr.Source{s.source, s.last} {
		if o != nil {
			o.Wake(s.now(), s.out())
		}
	}
}

// answered takes what the recovery copy's host answers.
func (s *shipping) answered(m *model.Message) {
	for _, o := range []*dr.Source{s.source, s.last} {
		switch {
		case o == nil:
		case m.Kind == model.MsgShipState:
			o.Answer(s.now(), m, s.out())
		default:
			before := o.Point()
			o.Ack(s.now(), m, s.out())
			if o.Point() != before {
				s.disk.record.positions.sealed(o.Target(), o.Point())
			}
		}
	}
	if s.source != nil && m.Kind == model.MsgShipAck {
		s.source.Repair(s.now(), m, s.out())
	}
}

// returnPatience multiplies ColdStartAfter: so long an instance that was ended for a fail-back waits for its last point.
const returnPatience = 2

// mayReturn reports whether so little is missing at the former homes that the instance can be ended for a fail-back.
func (s *shipping) mayReturn() bool {
	return s.last == nil && s.source != nil && s.source.NearlyCurrent(s.now()) && !s.late && s.disk.readable()
}

// finish ships the last point of the instance, which is being ended.
func (s *shipping) finish(o *dr.Source) {
	s.last, s.returnBy = o, s.now().Add(returnPatience*s.Timing.ColdStartAfter)
	o.Finish(s.now(), s.out())
}

// overdue reports that it has waited long enough.
func (s *shipping) overdue() bool { return s.last != nil && s.now() >= s.returnBy }

// stay gives up that the VM goes back to its former homes.
func (s *shipping) stay() { s.last = nil }
