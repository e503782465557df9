package vm

import (
	"holdfast/engine/dr"
	"holdfast/engine/model"
)

// recovery is the VM's copy at another place, if this host has it.
type recovery struct {
	*common
	disk        *disk
	pendingMove *pendingMove

	target    *dr.Target // nil: the copy is not open
	opening   uint64     // the number of the opening under way; 0: none
	openedFor model.Gen  // the history for which it was opened last
	openAt    model.Time // when to try to open the copy again
	broken    bool       // that it failed was said
	askedIn   model.Gen  // generation out of which it was proposed last to start the VM from this copy

	sealed model.Epoch // a point that is durable, and waits for the copy's record to say so; 0: none

	testing   uint64 // the number of the test under way; 0: none
	testPoint model.Epoch
}

// keep keeps the copy open, under the name of its present history. An old disk of this host may come back, and a later
// life erases what has the name of an earlier history.
func (r *recovery) keep() {
	if r.openedFor != r.cfg.History {
		r.leave() // it was removed and added again, perhaps within one step
	}
	if r.target != nil && r.target.Failed() {
		r.target = nil
		r.endTest(Obstacle{model.CodeFailed, "the recovery copy failed during the test; try again when it works"})
		r.fail()
	}
	if r.target != nil || r.opening != 0 {
		return
	}
	if r.now() < r.openAt {
		r.lookAgain(r.openAt)
		return
	}
	r.opening, r.openedFor = r.node.Token(), r.cfg.History
	e := r.out().Add(model.EffectRecoveryOpen, r.id)
	e.Gen, e.ID = r.openedFor, r.opening
}

// fail has the copy opened again a little later. That it failed is said once, until it can be opened.
func (r *recovery) fail() {
	r.openAt = r.now().Add(r.Timing.RepairEvery)
	if !r.broken {
		r.broken = true
		r.notify(model.NoticeDiskFault, r.Self)
	}
}

// leave ends the part of a host that kept the recovery copy. A fail-over that was ordered has happened by then, or can
// happen no more: what was proposed names a generation that is past. A test ends without an outcome.
func (r *recovery) leave() {
	switch {
	case !r.pendingMove.is(model.CommandFailOver):
	case r.isPrimary():
		notice := r.notify(model.NoticeFailedOver, r.Self)
		notice.Gen = r.cfg.Gen
		if r.target != nil {
			_, notice.Epoch = r.target.Point()
		}
		r.pendingMove.finish(success)
	default:
		r.pendingMove.finish(copyGone)
	}
	r.target, r.opening = nil, 0
	r.endTest(copyGone)
}

// copyGone is why a fail-over or a test that was ordered is over.
var copyGone = Obstacle{model.CodeRecoveryCopy, "the recovery copy no longer exists: it was removed, the VM runs from it, or an operator's override began another history; check the VM's status, and try again where it has one"}

// beginTest runs the VM from a snapshot of the copy.
func (r *recovery) beginTest() {
	_, r.testPoint = r.target.Point()
	r.testing = r.node.Token()
	r.out().Add(model.EffectTestStart, r.id).ID = r.testing
}

// endTest ends a test that is under way, without an outcome.
func (r *recovery) endTest(in Obstacle) {
	if r.testing != 0 {
		r.testing = 0
		r.out().Add(model.EffectTestStop, r.id)
		r.pendingMove.finish(in)
	}
}

// tested takes the outcome of a test.
func (r *recovery) tested(failed bool) {
	r.testing = 0
	kind := model.NoticeTested
	if failed {
		kind = model.NoticeTestFailed
	}
	notice := r.notify(kind, r.Self)
	notice.Gen, notice.Epoch = r.cfg.Gen, r.testPoint
	r.out().Add(model.EffectTestStop, r.id)
	if failed {
		r.pendingMove.finish(Obstacle{model.CodeFailed, "the VM did not serve from its recovery copy"})
	} else {
		r.pendingMove.finish(success)
	}
}

// event takes what happened to the copy.
func (r *recovery) event(ev *model.Event) {
	failed := ev.Flags.Has(model.FlagError)
	switch {
	case ev.Kind == model.EventRecoveryOpened && r.opening != 0 && ev.ID == r.opening:
		r.opening, r.sealed = 0, 0
		if r.disk.record.read(ev); failed {
			r.fail()
			return
		}
		r.broken = false
		maker := ev.Maker
		if ev.Gen < r.cfg.History {
			maker = 0 // another history, which an override may have discarded when it began no era
		}
		r.target = dr.NewTarget(r.now(), r.id, r.disk.recoverySpace(), r.node.Session(), ev.Gen, maker, ev.Epoch)
		if r.copyTrust.Trust != Trusted {
			r.target.MarkUnverified()
		}
		if record := &r.disk.record; record.partial() && r.hasPoint() { // the daemon ended between the point and its record
			record.take(nil)
		}
	case ev.Kind == model.EventRecoverySealed && r.target != nil:
		r.sealed = ev.Epoch
		if failed || !r.disk.record.pointSealed() {
			r.recorded(failed)
		}
	case ev.Kind == model.EventRecoveryApplied && r.target != nil:
		r.target.Applied(ev.Epoch, failed, r.out())
	case ev.Kind == model.EventTested && r.testing != 0 && ev.ID == r.testing:
		r.tested(failed)
	}
}

// recorded lets the source hear of a sealed point, now that the copy's record is true for it.
func (r *recovery) recorded(failed bool) {
	if point := r.sealed; point != 0 && r.target != nil {
		r.sealed = 0
		if r.target.Sealed(point, failed, r.out()); !r.target.Unverified() {
			r.copyTrust.Trust = Trusted
		}
	}
}

// shipped takes what the VM's primary ships. Only the present primary is followed.
func (r *recovery) shipped(m *model.Message) {
	if r.target == nil || r.cfg.Recovery != r.Self || m.From != r.cfg.Primary {
		return
	}
	switch m.Kind {
	case model.MsgShipOpen:
		// One of an earlier generation may have been on its way since an earlier tenure. A source that is merely behind asks again.
		if model.Gen(m.Epoch) == r.cfg.History && m.Gen >= r.cfg.Gen {
			r.target.Open(m, r.out())
		}
	case model.MsgShipPoint:
		r.disk.record.pointAnnounced(m)
		r.target.Announce(r.now(), m, r.out())
	default:
		if record := &r.disk.record; record.stream != 0 && !r.cfg.Former.Has(r.Self) {
			if _, point := r.target.Point(); point == 0 && r.sealed == 0 { // the first copy goes past the journal
				record.beginWriting()
			}
		}
		r.target.Entry(m, r.out())
	}
}

// asks notes that the log is being asked to start the VM from this copy.
func (r *recovery) asks() { r.askedIn = r.cfg.Gen }

// hasPoint reports whether the opened copy has a point of the VM's present history.
func (r *recovery) hasPoint() bool {
	history, point := r.target.Point()
	return history == r.cfg.History && point != 0
}
