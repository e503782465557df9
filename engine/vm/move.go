package vm

import "holdfast/engine/model"

// move is a planned move of the guest on this host, other than the hand-over of level ft. The package comment has its sequences. Nothing
// of it is in the log before the target takes the VM, so there is nothing to undo when it is interrupted.
type move struct {
	*common
	graceful bool          // the runner has said where the guest can move live, so none is destroyed without a shutdown
	movable  model.NodeSet // those hosts

	live       bool       // the guest's memory is being copied, or handed over
	begunIn    model.Gen  // generation in which that began
	returns    bool       // the guest is ending for a fail-back
	failures   trouble    // of live attempts
	turnAt     model.Time // when to ask again whether other guests are ahead of this one
	hinderedAt model.Time // since when a guest that could move live is kept from it; 0: it is not
	trimBy     model.Time // see VM.Trimmed
	promoteBy  model.Time // when a stop-and-copy is called off; 0: its checkpoint is not acknowledged
}

// allow takes an EventMovable.
func (m *move) allow(hosts model.NodeSet) { m.graceful, m.movable = true, hosts }

// end forgets what belonged to an instance that is gone.
func (m *move) end() { *m = move{common: m.common, graceful: m.graceful, movable: m.movable} }

// pause notes that no hindrance is being waited out.
func (m *move) pause() { m.hinderedAt = 0 }

// rest notes that no move is wanted.
func (m *move) rest() { m.hinderedAt, m.trimBy = 0, 0 }

// waits reports whether a hindrance is too new for an evacuation to shut the guest down for it.
func (m *move) waits() bool {
	if m.hinderedAt == 0 {
		m.hinderedAt = m.now()
	}
	until := m.hinderedAt.Add(m.Timing.ColdStartAfter)
	m.lookAgain(until)
	return m.now() < until
}

// rests reports whether it is too early for another live attempt. Each one costs a copy of all memory.
func (m *move) rests() bool {
	if m.failures.times == 0 {
		return false
	}
	until := m.failures.at.Add(m.failures.lasts(m.Timing.RepairEvery))
	m.lookAgain(until)
	return m.now() < until
}

func (m *move) beginLive(to model.NodeID) {
	m.live, m.begunIn, m.promoteBy, m.trimBy = true, m.cfg.Gen, 0, 0
	m.announce(to, model.MoveLive)
}

func (m *move) endLive(failed bool) {
	if m.live = false; failed {
		m.failures.add(m.now())
	}
}

// goesBack notes whether the guest is ending for a fail-back.
func (m *move) goesBack(returns bool) { m.returns = returns }

func (m *move) announce(to model.NodeID, how model.Move) {
	notice := m.notify(model.NoticeMigrating, to)
	notice.Gen, notice.Detail = m.cfg.Gen, how.String()
}

// Moving returns how the guest on this host is being moved, or 0.
func (v *VM) Moving() model.Move {
	switch {
	case v.instance.leaving:
		return model.MoveShutdown
	case v.move.live:
		return model.MoveLive
	}
	return 0
}

// MoveBegun reports whether a command to move the VM has got so far that it runs to its end, however long that takes.
func (v *VM) MoveBegun() bool {
	return v.pendingMove.kind != 0 && (v.Moving() != 0 || v.shipping.last != nil)
}

// refuseMove returns why the VM cannot move in the way that an operator asks for.
func (v *VM) refuseMove(how model.Move) Obstacle {
	ft := v.cfg.Level == model.LevelFT
	switch {
	case how == model.MoveDefault || how == model.MoveLive && ft:
	case how > model.MoveShutdown || !v.move.graceful:
		return Obstacle{model.CodeInvalid, "the VM's host does not offer that way to move it"}
	case ft:
		return Obstacle{model.CodeInvalid, "a VM of level ft always moves live"}
	case how == model.MoveLive:
		return v.refuseLive()
	}
	return Obstacle{}
}

// wayFor returns the way to which a command is held. One that can be live when it is given never becomes a shutdown.
func (v *VM) wayFor(asked model.Move) model.Move {
	if asked == model.MoveDefault && v.canMoveLive() {
		return model.MoveLive
	}
	return asked
}

func (v *VM) canMoveLive() bool { return v.movable() && v.refuseLive() == (Obstacle{}) }

// refuseLive returns why a guest below level ft cannot move live at present.
func (v *VM) refuseLive() Obstacle {
	switch {
	case !v.movable():
		return Obstacle{model.CodeInvalid, "the guest cannot move live to its other host; move it with a shutdown"}
	case v.instance.leaving:
		return Obstacle{model.CodeBusy, "the guest is shutting down"}
	}
	return Obstacle{}
}

func (v *VM) movable() bool { return v.move.movable.Has(v.partner.home) && !v.cfg.Shared }

// ruleAttempts is after how many failed live migrations a guest is left where it breaks a rule. Each may cost it a resync.
const ruleAttempts = 3

// MovesForRules reports whether the guest on this host may be migrated live to satisfy a policy, whatever its level.
func (v *VM) MovesForRules() bool {
	return v.Runs() && v.canMoveLive() && !v.partner.unbootable() && v.move.failures.times < ruleAttempts
}

// giveAway does the next step of handing the VM over to the other home.
func (v *VM) giveAway() {
	switch how := v.pendingMove.method; {
	case v.cfg.Protection() == model.LevelFT || v.switching():
		if v.Trimmed(&v.move.trimBy) {
			v.handOver()
		}
	case how != model.MoveShutdown && v.canMoveLive():
		v.move.pause()
		v.copyMemory()
	case how == model.MoveLive || !v.pendingMove.is(model.CommandMigrate) && v.movable() && !v.instance.leaving && v.move.waits():
		v.cancelLive()
	default:
		if v.cancelLive(); v.stopsFor(v.partner.home) {
			v.giveUp()
		}
	}
}

// maxLiveMoves bounds the live migrations that a host begins by itself. More would share the same links and processors, so all
// guests would be slowed for longer, and none might have left when a host's time to shut down is over.
const maxLiveMoves = 2

// MoveCounter is a Node that limits its live migrations.
type MoveCounter interface {
	// LiveMoves returns how many guests below level ft are migrating live from this host.
	LiveMoves() int
}

// queues reports whether other guests have to finish their migrations first.
func (m *move) queues() bool {
	if node, counts := m.node.(MoveCounter); counts && m.now() >= m.turnAt && node.LiveMoves() >= maxLiveMoves {
		m.turnAt = m.now().Add(m.Timing.RepairEvery)
	}
	m.lookAgain(m.turnAt)
	return m.now() < m.turnAt
}

// copyMemory begins a live attempt, unless one is under way. An operator's command does not wait.
func (v *VM) copyMemory() {
	if !v.pairing.established() {
		return
	}
	if !v.move.live && (v.pendingMove.is(model.CommandMigrate) || !v.move.rests() && !v.pairing.rests() && !v.move.queues()) {
		v.move.beginLive(v.partner.home)
		v.pairing.upgrade(v.instance.gen)
	}
}

// cancelLive ends a live attempt that is still copying. The pair goes on with barriers.
func (v *VM) cancelLive() {
	if v.move.live && v.pairing.primary.Upgrading() {
		v.move.endLive(false)
		v.pairing.primary.CancelUpgrade(v.now(), v.instance.gen, v.out())
	}
}

// switching reports whether a live attempt has got to checkpoints. The other copy holds writes back from then on, so the only
// way back to barriers is a new session.
func (v *VM) switching() bool {
	p := v.pairing.primary
	return p != nil && (p.InStopAndCopy() || v.cfg.Level != model.LevelFT && p.Checkpoints())
}

// abandonsSwitch reports whether such an attempt is not wanted any more, or the other home would not continue from its checkpoints.
func (v *VM) abandonsSwitch() bool {
	return v.switching() && (!v.yields() || v.move.begunIn < v.instance.bootIn)
}

// handsOver reports whether the guest is to stay suspended with the checkpoint that is due. Below level ft an ordinary one follows
// the full one first, so that the guest does not stand still while the other home catches up with that.
func (v *VM) handsOver() bool {
	base, _ := v.pairing.primary.Base()
	ready := v.cfg.Protection() == model.LevelFT || v.switching() && v.pairing.primary.Acked() > base
	return v.yields() && ready && v.Trimmed(&v.move.trimBy)
}

// reviewLive reports a live attempt that has ended with the guest still here. It is never followed by a shutdown, because the guest's
// owner expects it to keep running.
func (v *VM) reviewLive() {
	if !v.move.live || v.switching() {
		return
	}
	switch p := v.pairing.primary; {
	case v.cfg.Level == model.LevelFT && !v.diskRedirected():
		v.move.endLive(false) // the upgrade goes on with the same copy
	case p == nil || !p.Upgrading():
		v.move.endLive(true)
		failed := Obstacle{model.CodeFailed, "the live migration has failed, and the guest runs on where it was; try again, or move it with a shutdown"}
		if v.pendingMove.is(model.CommandMigrate) {
			v.pendingMove.finish(failed)
			return
		}
		notice := v.notify(model.NoticeRefused, v.Self)
		notice.Gen, notice.Code, notice.Detail = v.cfg.Gen, failed.Code, failed.Why
	}
}

// hindersMove returns why a command to migrate cannot go on. Once the guest has been asked to shut
// down, or the other home may have its memory, only the outcome ends it.
func (v *VM) hindersMove() Obstacle {
	switch p := v.pairing.primary; {
	case v.cfg.Level == model.LevelFT: // its command waits for the other home
		return Obstacle{}
	case !v.move.graceful || !v.Runs() || v.instance.leaving || v.instance.stopped() || v.switching() || p != nil && p.Suspended():
		return Obstacle{}
	case !v.yields():
		return otherSilent
	}
	return v.refuseMove(v.pendingMove.method)
}

// stopsFor has the guest shut down for a move, once the target has answered. It reports whether the guest is to be destroyed instead.
func (v *VM) stopsFor(to model.NodeID) (atOnce bool) {
	if v.instance.leaving || !v.probe.confirms(to) {
		return false
	}
	if v.move.graceful {
		v.move.announce(to, model.MoveShutdown)
		v.instance.leave()
	}
	return !v.move.graceful
}
