package vm

import (
	"time"

	"holdfast/engine/pool"
)

// A guest whose own disk copy has failed runs on the secondary's. That copy cannot both serve the guest and hold its writes back, so
// the guest must not run between checkpoints. Its live migration ends with a single one:
//
//	P                                            S
//	├──memory, reads, writes, barriers──────────► may Start
//	suspends the guest
//	├──full and final checkpoint, in g3─────────► may Promote, but only out of g3
//	│◄──log: g4, S alone─────────────────────────┤ Promote
//
// S has every write that the guest saw completed (R4), and a suspended guest makes no more, so disk and memory belong to the same
// instant (R6). P cannot detach the only copy to call the move off. It proposes Bump instead, of which and the Promote the log applies
// one (R2). In any later generation with P as the primary, S discards the checkpoint, and the guest resumes in a new session.

// diskRedirected reports whether the secondary has the only copy in sync.
func (v *VM) diskRedirected() bool { return !v.cfg.InSync.Has(v.cfg.Primary) }

// stopAndCopy suspends the guest for its only checkpoint, once the rest of its memory is copied.
func (v *VM) stopAndCopy() {
	p := &v.pairing
	ownCopyReturns := p.attachedIn == v.cfg.Gen // the next generation would call the move off
	if !p.primary.WantsCapture(v.now()) || ownCopyReturns || !v.yields() {
		return
	}
	p.suspendBackoff.ask(v.now())
	p.primary.StopAndCopy(v.now(), v.instance.gen, v.out())
}

// awaitPromotion leaves the guest suspended until the log has decided, and calls the move off if the other home does not take over.
func (v *VM) awaitPromotion() {
	_, acknowledged := v.pairing.primary.Base()
	overdue := acknowledged && v.move.promotionOverdue(v.pairing.applyPatience())
	if overdue || v.pairing.troubled() || v.abandonsSwitch() {
		v.proposal.make(pool.Change{Kind: pool.KindBump})
	}
}

// promotionOverdue reports whether the other home has had the checkpoint for too long. Its refusal may have been lost.
func (m *move) promotionOverdue(patience time.Duration) bool {
	if m.promoteBy == 0 {
		m.promoteBy = m.now().Add(patience)
	}
	m.lookAgain(m.promoteBy)
	return m.now() >= m.promoteBy
}

// endStopAndCopy ends the session of a move that a new generation has called off. The guest resumes, and its writes must not reach a
// copy whose host still has the checkpoint.
func (p *pairing) endStopAndCopy() {
	if p.primary.InStopAndCopy() {
		p.disconnect()
		p.openAt = p.now() // the guest has no disk until the next session
	}
}

// discardCalledOff drops the checkpoint of such a move on the secondary.
func (v *VM) discardCalledOff() {
	memory := v.pairing.secondary
	if v.diskRedirected() && memory.Newest() != 0 && memory.NewestGen() < v.cfg.Gen {
		v.pairing.discard()
		v.attachedAt = v.now() // a host that was cut off must not boot the VM before it has had time to hear the primary again
	}
}
