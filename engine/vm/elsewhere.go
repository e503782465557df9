package vm

import (
	"holdfast/engine/dr"
	"holdfast/engine/model"
	"holdfast/engine/planted"
	"holdfast/engine/pool"
)

// reconcileElsewhere does the next step of a host that is no home of the VM. It has no business with an instance, and
// may have the recovery copy.
func (v *VM) reconcileElsewhere() {
	if v.instance.state != absent {
		v.fence()
	}
	if v.disk.state != closed {
		v.pairing.secondary.Reset(0, v.out())
		v.disk.close()
	}
	if v.shipping.last != nil && v.cfg.Cause == pool.KindFailBack {
		v.notify(model.NoticeFailedBack, v.cfg.Primary).Gen = v.cfg.Gen
		v.pendingMove.finish(success)
	}
	if v.shipping.stay(); v.pendingMove.is(model.CommandFailBack) {
		v.pendingMove.finish(OutcomeUnknown)
	}
	if v.cfg.Recovery != v.Self {
		v.recovery.leave()
		return
	}
	v.recovery.keep()
	if v.pendingMove.is(model.CommandFailOver) {
		v.failOver()
	}
	v.proposal.settle()
}

// OutcomeUnknown is said of a command whose end nobody saw.
var OutcomeUnknown = Obstacle{model.CodeOutcomeUnknown, "the outcome of the operation is unknown, because this host was away; check the status, and try again if necessary"}

// noPoint is why nothing can be started from a recovery copy.
var noPoint = Obstacle{model.CodeRecoveryCopy, "the recovery copy has no consistent point yet; wait until the first one is complete"}

// primaryAlive is why a fail-over is refused. A primary that is alone needs nobody's leave to go on, so two would
// serve. Only the operator can know that a primary which does not answer is dead.
var primaryAlive = Obstacle{model.CodeRunning, "the host that runs the VM answers; make sure that it is off, or isolate it, before the VM is started elsewhere"}

// failOver asks the log to start the VM from the recovery copy. The copy stands still from then on, so that what is
// started is a point.
//
// The command is refused after all if the primary is heard again. So it is if the copy had to be opened again and is
// none any more. But it is not refused while a proposal may still be decided.
func (v *VM) failOver() {
	r := &v.recovery
	if r.target == nil {
		return // the copy is being opened
	}
	var in Obstacle
	switch {
	case v.node.Peer(v.cfg.Primary).Answers():
		in = primaryAlive
	case !r.hasPoint():
		in = noPoint
	case v.pendingMove.Expired(v.now()):
		in = Undecided
	}
	pending := r.askedIn == v.cfg.Gen
	r.target.Freeze(in == (Obstacle{}) || pending)
	switch {
	case in != (Obstacle{}) && pending:
		v.proposal.make(pool.Change{Kind: pool.KindBump})
	case in != (Obstacle{}):
		v.pendingMove.finish(in)
	case r.target.Settled():
		r.asks()
		v.proposal.make(pool.Change{Kind: pool.KindFailOver, Node: v.Self})
	}
}

// Undecided is why a command was not carried out that the log had to decide.
var Undecided = Obstacle{model.CodeNoQuorum, "the pool did not decide it in time; try again"}

// beginReturn ends the instance for a fail-back, once little is missing at the former homes; the last point is shipped without it.
// It reports whether that is under way, so that nothing is to be done for the redundancy.
func (v *VM) beginReturn() bool {
	if v.move.goesBack(v.returning()); v.move.returns {
		return true
	}
	if !v.pendingMove.is(model.CommandFailBack) || !v.shipping.mayReturn() || v.instance.stopped() {
		return false
	}
	if !v.dismissPartner() {
		return true
	}
	atOnce := v.stopsFor(v.cfg.Recovery)
	if v.move.goesBack(atOnce || v.instance.leaving); atOnce {
		v.destroy()
	}
	return true
}

// returning reports whether the end of the guest begins the last step of a fail-back.
func (v *VM) returning() bool {
	return v.move.returns && v.pendingMove.is(model.CommandFailBack) && v.isPrimary() && !v.instance.stopped()
}

// returns does the next step of a fail-back, while no instance runs; false: there is none, or it was given up.
func (v *VM) returns() bool {
	s := &v.shipping
	if s.last == nil {
		return false
	}
	var why string
	switch {
	case s.last.Target() != v.cfg.Recovery || s.last.History() != v.cfg.History || s.last.Era() != v.cfg.Gen.Era():
		why = "its recovery copy was moved or the quorum overridden meanwhile" // the copy that it would start from may lack the last point
	case v.now() >= s.returnBy || s.last.State() != dr.Shipping:
		why = "its last recovery point was not confirmed in time"
	}
	if why != "" {
		s.stay()
		v.pendingMove.finish(Obstacle{model.CodeFailed, "the guest was stopped, but " + why + "; the VM is started here again"})
		return false
	}
	if s.last.Current() || planted.On(planted.FailBackEarly) {
		v.proposal.make(pool.Change{Kind: pool.KindFailBack, Node: v.cfg.Recovery})
	}
	return true
}
