package vm

import (
	"holdfast/engine/model"
	"holdfast/engine/planted"
	"holdfast/engine/pool"
)

// reconcileShared does the next step of a home of a VM on shared storage.
func (v *VM) reconcileShared() {
	if v.instance.state != absent && !v.storage.byRight(v.instance.gen) {
		v.fenceShared()
	}
	if !v.isPrimary() {
		v.sayAble() // before it tells anything in this generation
	}
	if v.storage.newGen() {
		v.tell()
		if v.isPrimary() {
			v.storage.sayHow()
		}
	}
	if v.isPrimary() {
		v.reconcileOwner()
	} else {
		v.standBy()
	}
	v.proposal.settle()
}

// sayAble tells the other home whether this one is able to run the VM. Whose VM it is passes it on by the log, and tries by itself if it has to:
// its troubles are nobody's concern.
func (v *VM) sayAble() {
	v.cannotRun(v.storage.state == failed || !v.isPrimary() && v.storage.troubled())
}

// reconcileOwner does the next step of the host to which the VM belongs.
func (v *VM) reconcileOwner() {
	switch v.instance.state {
	case absent:
		v.bringUpShared()
	case foreign:
		if v.mine() && v.cfg.Gen > v.instance.gen {
			v.storage.serve()
			v.instance.own()
			v.showShared()
		} else {
			v.instance.keep() // by right until here, also where an override moved the generation
			v.proposal.make(pool.Change{Kind: pool.KindBump})
		}
	case starting:
		if v.storage.stuck() && v.partner.able() {
			v.giveUpShared("the hypervisor does not create the instance")
		}
	case running:
		v.runShared()
	}
}

// giveUpShared ends what there is of an instance that could not be created, and has the other home try.
func (v *VM) giveUpShared(why string) {
	v.endShared()
	v.instance.retryLater()
	v.storage.couldNot()
	notice := v.notify(model.NoticeRefused, v.Self)
	notice.Gen, notice.Detail = v.instance.gen, why
}

// bringUpShared starts the VM here if the log said so in this life, passes it on, or asks for a start. Once it asked to pass
// the VM on it starts nothing in that generation, whatever became of the reason: the log may still agree.
func (v *VM) bringUpShared() {
	s, i := &v.storage, &v.instance
	settled, reaches := v.settle(), s.reaches()
	v.sayAble()
	switch {
	case !settled || v.staysOff():
	case v.cfg.Cause != pool.KindClaim && (s.away || s.state == failed || v.yields()) && v.partner.able():
		s.passes()
		v.proposal.make(pool.Change{Kind: pool.KindRelease, Node: v.partner.home})
	case v.now() < i.retryAt:
		v.lookAgain(i.retryAt)
	case !reaches:
	case v.mine() && v.cfg.Cause == pool.KindStart && i.launched != v.cfg.Gen && s.passed != v.cfg.Gen && !i.barred():
		if v.node.Leased() {
			i.begin()
			s.launch()
			i.boot()
			s.serve()
		}
	case i.stopped():
	case s.unproven() && !v.certain():
	default:
		v.proposal.make(pool.Change{Kind: pool.KindStart, Node: v.Self})
	}
}

// certain reports whether the old instance of a VM that this host has claimed, or may have claimed, has stopped. Either its host says so, or
// its watchdog must have seen to it.
func (v *VM) certain() bool {
	since := v.now()
	if planted.On(planted.LeaseWaitEarly) {
		since = min(since, max(v.partner.peer().Since, 0))
	}
	v.storage.claim.Learn(v.cfg.Gen, since)
	if flags, known := v.partner.reported(); known && !flags.Has(model.FlagInstance) {
		return true
	}
	at, over := v.storage.claim.Over(v.now(), v.Lease.Wait())
	v.lookAgain(at)
	return over
}

// sharedStarted takes the outcome of a start.
func (v *VM) sharedStarted(refused bool) {
	if refused {
		v.giveUpShared("the hypervisor could not create the instance")
		return
	}
	v.instance.runs()
	v.notify(model.NoticeStarted, v.Self).Gen = v.instance.gen
	v.showShared()
}

// showShared lets the outside see the VM.
func (v *VM) showShared() {
	v.out().Add(model.EffectPass, v.id)
	v.route.update(v.instance.gen)
	v.tell()
}

// runShared keeps a running VM in line with the configuration.
func (v *VM) runShared() {
	s, i := &v.storage, &v.instance
	if v.cfg.Gen != i.gen && v.cfg.Cause == pool.KindStart {
		v.endShared() // it hung
		return
	}
	if v.cfg.Gen != i.gen {
		i.follow()
	}
	if i.shutDown() {
		v.endGuest()
		return
	}
	v.route.update(i.gen)
	s.sayLonely(v.partner.peer().Silent)
	due, fails := s.requests.slow(v.now())
	v.lookAgain(due)
	if fails = fails || s.requests.failed; fails {
		s.sayBroken()
	}
	movable := v.partner.able() && !i.stopped()
	if s.requests.failed && !movable {
		s.requests.giveBack(v.out())
	}
	switch {
	case movable && (fails || s.away || v.yields() && v.stopsFor(v.partner.home)):
		if fails {
			s.couldNot()
		}
		s.leave(true)
		v.endShared()
	case !v.cfg.Off && i.hangs():
		i.sayHung()
		if i.stopped() {
			v.endShared()
			break
		}
		v.proposal.make(pool.Change{Kind: pool.KindStart, Node: v.Self})
	default:
		s.leave(false)
		v.rehomeShared()
	}
}

// rehomeShared has the other home replaced if an operator has ordered that. The pool never chooses one by itself, because a home
// needs the disks, and the operator's consent to being reset.
func (v *VM) rehomeShared() {
	if v.cfg.Off || !v.pendingMove.is(model.CommandReplaceHome) || v.withdrawsRehome() {
		return
	}
	v.partner.asks()
	v.proposal.make(v.rehomeChange(v.partner.instead))
}

// vacateShared ends what a replaced home has of the VM, and reports whether nothing is left. Until then its watchdog has to run on.
func (v *VM) vacateShared() bool {
	if v.instance.state != absent {
		v.fenceShared()
	}
	return v.settle()
}

// fenceShared destroys an instance that the pool went on without.
func (v *VM) fenceShared() {
	v.endShared()
	v.notify(model.NoticeFenced, v.Self).Gen = v.instance.gen
}

// standBy does the next step of the other home.
func (v *VM) standBy() {
	v.storage.leave(false)
	settled, reaches := v.settle(), v.storage.reaches()
	v.sayAble()
	if !settled || !reaches || v.instance.stopped() {
		return
	}
	flags, known := v.partner.reported()
	if known && !flags.Has(model.FlagInstance) && flags.Has(model.FlagCannotRun) || v.ownerGone() {
		v.proposal.make(pool.Change{Kind: pool.KindClaim, Node: v.Self})
	}
}

// ownerGone reports whether the host to which the VM belongs has to be replaced. Either nobody hears it any more, or it
// has not renewed its lease for so long that it must have been reset.
func (v *VM) ownerGone() bool {
	p := v.partner.peer()
	if !p.Silent {
		return false
	}
	due := p.Since + model.Time(v.Timing.PromoteWait)
	if v.node.Vouched(v.partner.home) {
		due = max(due, v.node.Renewed(v.partner.home)).Add(v.Lease.Timeout)
	}
	v.lookAgain(due)
	return v.now() >= due
}

// settle has the runner make sure that nothing of an instance is left here, and reports whether that is so.
func (v *VM) settle() bool {
	s := &v.storage
	if !s.settled && s.ending == 0 && v.instance.state == absent {
		s.destroy(v.instance.gen)
	}
	return s.settled
}

// endShared destroys the instance here; EventDestroyed says when it is gone.
func (v *VM) endShared() {
	v.storage.destroy(v.instance.gen)
	v.lose()
}

// Needs are what VMs need of this host's lease: 1 or 0 each for one VM.
type Needs struct {
	Home int // it concerns the lease at all
	Want int // it should run here, on shared storage
	Risk int // there may be an instance here that writes to shared storage, or requests of one that are on their way
}

// Needs returns what the VM needs of this host's lease. An instance of a VM that the log, as far as it is
// known here, does not know yet may be one on shared storage.
func (v *VM) Needs() (n Needs) {
	unknown := v.cfg.Gen == 0 && v.instance.state != absent
	if v.cfg.Shared && !v.storage.settled || unknown || v.storage.dropping {
		n.Home, n.Risk = 1, 1
	}
	if v.cfg.Shared {
		n.Home = 1
		if v.isPrimary() {
			n.Want = 1
		}
	}
	return n
}

// ByRight reports whether an instance here is the VM's, as far as this host knows.
func (v *VM) ByRight() bool { return v.storage.byRight(v.instance.gen) }
