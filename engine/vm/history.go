package vm

import (
	"holdfast/engine/lease"
	"holdfast/engine/model"
	"holdfast/engine/pool"
)

// history is all state of a VM that holds in only one history of the control log: the configuration, what this host has asked for
// and won, and the work that follows from that. An override replaces it whole.
//
// The rest of a VM describes what exists whatever the log says: the guest, the copy, the other home, and the session with it.
type history struct {
	common
	proposal    proposal
	pendingMove pendingMove
	idle        idle
	shipping    shipping
	recovery    recovery

	// The parts that outlast a history point to their share of it.
	ofInstance instanceHistory
	ofStorage  storageHistory

	staysIn model.Gen // generation in which it was said that the VM stays, because it is out of service
}

// instanceHistory is what the log has decided, or was asked, about launching the VM on this host.
type instanceHistory struct {
	right    right
	launched model.Gen // configuration for which a launch was ordered
	forced   model.Gen // generation that an operator's command to start the VM here would make
	failedIn model.Gen // generation in which a boot here failed: nothing has run since the decision for it
	losesIn  model.Gen // generation out of which this home asks to boot without the memory that was promised
	hungIn   model.Gen // generation in which it was said that the guest hangs
}

// storageHistory is how a VM on shared storage came to this host, or is leaving it.
type storageHistory struct {
	mineSince model.Gen // generation since which nobody but this host has changed the VM
	createdIn model.Gen // generation in which this host created the VM; 0: it did not
	takenIn   bool      // the instance was running before the pool had the VM
	claim     lease.Claim
	said      model.Gen // generation of which it was said how the VM came here
	passed    model.Gen // generation out of which this incarnation asked to pass the VM on
}

// newHistory returns the value for v.history when nothing is known of the log.
func (v *VM) newHistory() history {
	c := &v.common
	return history{
		common:      common{local: v.local},
		proposal:    proposal{common: c, againAt: model.Never},
		pendingMove: pendingMove{common: c, partner: &v.partner},
		idle:        idle{common: c},
		shipping:    shipping{common: c, disk: &v.disk, pairing: &v.pairing},
		recovery:    recovery{common: c, disk: &v.disk, pendingMove: &v.pendingMove},
	}
}

// GoesOn reports whether next may follow from the configuration that this node knows. If not, this node knows decisions
// that an override discarded.
//
// In another era next may follow only if the override found the VM just so. It may also have found it as the decision
// makes it that this node was asking for. Then the node takes it as if it had heard of both in turn.
func (v *VM) GoesOn(next *pool.Config) bool {
	if v.cfg.Gen == 0 || next.Gen.Era() == v.cfg.Gen.Era() {
		return true
	}
	override := pool.Change{Expect: model.Gen(next.Gen.Era()), By: next.By, Incarnation: next.Incarnation}
	if v.cfg.Overridden(override) == *next {
		return true
	}
	asked, err := pool.Check(v.cfg, v.proposal.change)
	if err != nil || asked.Overridden(override) != *next {
		return false
	}
	v.Take(&asked)
	return true
}

// Overrule forgets what this node believed about the VM, because an operator's override made another history of the
// pool the valid one. An instance of the old history counts as foreign, and the log says whether it is still the VM's.
func (v *VM) Overrule() {
	// If the old history took this host's copy out of the in-sync set, the guest was told of writes that only the other copy has.
	// It cannot continue with this one.
	copyIsBehind := v.cfg.Gen != 0 && !v.cfg.InSync.Has(v.Self)
	if v.HasInstance() && copyIsBehind {
		v.fence()
	}
	v.cancelWork()

	v.history = v.newHistory()

	if v.HasInstance() {
		v.stopServing(0)
		v.out().Add(model.EffectHold, v.id)
	}
}

// cancelWork ends what others wait for in a history that is void: a resync without a guest, a test, and an operator's command.
func (v *VM) cancelWork() {
	v.endIdle()
	v.recovery.endTest(copyGone)
	switch {
	case v.pendingMove.is(model.CommandFailOver):
		v.pendingMove.finish(copyGone)
	case v.shipping.last != nil: // its guest was stopped for a fail-back
		v.pendingMove.finish(OutcomeUnknown)
	default:
		v.pendingMove.finish(overruled)
	}
}

var overruled = Obstacle{model.CodeChanged, "an operator's override began another history; the VM stays where that has it, and the command must be repeated"}

// Dropped ends a VM that the valid history has never had. Its guest is fenced, and its copy stays as it is. shared says that it was on
// shared storage.
func (v *VM) Dropped(shared bool) {
	v.Overrule()
	if shared && v.HasInstance() {
		v.endShared()
		v.storage.drop()
	}
	v.drop()
}
