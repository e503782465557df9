package vm

import (
	"holdfast/engine/model"
	"holdfast/engine/planted"
	"holdfast/engine/pool"
)

// staysOff has the log switch a VM off whose guest has powered itself off. It reports whether there is nothing to start.
func (v *VM) staysOff() bool {
	v.instance.sayOff()
	if v.instance.wentOff {
		v.proposal.make(pool.Change{Kind: pool.KindOff})
	}
	return v.cfg.Off || v.instance.wentOff
}

// seekStart asks the log to boot the VM here, once nobody can have newer state.
func (v *VM) seekStart() {
	i := &v.instance
	if i.stopped() {
		return
	}
	if i.missed() {
		v.tell()
	}
	if v.defers() {
		return
	}
	if !v.cfg.InSync.Has(v.Self) || !v.ensureDisk() || v.disk.lacks {
		v.cannotRun(!v.disk.truth() || v.disk.unfit(v.partner.unable))
		return
	}
	if v.awaitsRecord() || v.inquire() {
		return
	}
	if v.now() < i.retryAt {
		v.lookAgain(i.retryAt)
		return
	}
	if v.yields() {
		v.cannotRun(true) // the other home starts it
		return
	}
	if v.cfg.Protection() == model.LevelFT && v.cfg.Secondary != model.NoNode && !v.bootsHere() {
		flags, known := v.partner.reported()
		patience := i.goneSince.Add(v.Timing.ColdStartAfter)
		if known && flags.Has(model.FlagCheckpoint) || !known && v.now() < patience {
			v.lookAgain(patience)
			return // the secondary has the VM's memory and takes over
		}
	}
	if v.cfg.Protection() == model.LevelFT && v.cfg.Cause != pool.KindCreate && v.cfg.Cause != pool.KindOn && i.failedIn != v.cfg.Gen && !i.reboots {
		i.loses()
	}
	v.proposal.make(pool.Change{Kind: pool.KindStart, Node: v.Self, KeepCopy: v.keepsCopy()})
}

// keepsCopy reports whether the other copy should stay in sync while the guest is created here. Its host can then still start the VM
// if this one fails. The guest needs another decision before it can work, so the pool must have a quorum without that host.
func (v *VM) keepsCopy() bool {
	current := v.cfg.CanStartWithCopy() && !v.idle.unshipped
	return current && v.partner.peer().Answers() && v.node.Able().Len() > 2
}

// hasKeptCopy reports whether the instance was started so, and the other copy is still in the in-sync set.
func (v *VM) hasKeptCopy() bool { return v.pairing.session == 0 && v.pairing.troubled() }

// confirm asks the log whether an instance that an earlier life left behind is still the VM's. It becomes the only
// copy, or somebody else was faster.
func (v *VM) confirm() {
	if v.mine() && v.cfg.Gen > v.instance.gen || planted.On(planted.RejoinUnchecked) {
		if v.ensureDisk() {
			v.takeOver()
		}
		return
	}
	mine, theirs := v.cfg.InSync.Has(v.Self), v.cfg.InSync.Has(v.partner.home)
	switch {
	case !mine:
		v.giveUp() // whether the other copy kept its cache meanwhile, this life cannot know
	case !v.ensureDisk():
		// A disk that hangs leaves hope, so the other home has to be heard then.
		hangs := v.disk.unfit(v.partner.unable) && !v.partner.peer().Silent
		if theirs && (v.disk.state == failed || hangs) && !v.onlyMemory() {
			v.giveUp()
			v.disk.fail()
		}
	case theirs:
		v.proposal.make(pool.Change{Kind: pool.KindDetach, Node: v.partner.home})
	default:
		v.proposal.make(pool.Change{Kind: pool.KindBump})
	}
}

// shutDownWithoutDisk applies a stop to a foreign instance that cannot be taken over, because its copy does not open. The guest may
// never obey, but its time has to run: otherwise nobody would report it, and no timeout could end it.
func (v *VM) shutDownWithoutDisk() {
	i := &v.instance
	if i.state != foreign || !v.cfg.Off {
		return
	}
	wasAsked := i.offBy != 0
	if (wasAsked || v.disk.unfit(false)) && i.shutDown() {
		v.endGuest()
	}
}

// onlyMemory reports whether an instance that an earlier life left behind is worth waiting for its disk: as far as this home knows, the
// other one has no checkpoint.
func (v *VM) onlyMemory() bool {
	if flags, known := v.partner.reported(); v.cfg.Protection() != model.LevelFT || known && flags.Has(model.FlagCheckpoint) {
		return false
	}
	patience := v.instance.foundAt.Add(v.Timing.ColdStartAfter)
	v.lookAgain(patience)
	return v.now() < patience
}

// takeOver makes a confirmed foreign instance this life's own.
func (v *VM) takeOver() {
	v.disk.trust() // a loss of its content would have been a loss of the instance
	v.instance.own()
	v.serve(max(v.pairing.secondary.Newest(), v.pairing.epoch))
	v.disk.record.wrote = v.cfg.Level == model.LevelFT || v.move.graceful // writes may have been completed that no checkpoint has taken
	v.disk.continueAlone()
	if v.cfg.Exposed() || planted.On(planted.RejoinUnchecked) {
		v.sayExposed()
		v.pairing.primary.Pass(v.out())
	} else {
		v.out().Add(model.EffectDrop, v.id) // a mark of the pair before would count for one of this
	}
	v.route.update(v.instance.gen)
	v.tell()
}

// bootAnew asks the log to boot the VM, which hangs: here, or, if this host has no disk for it, on the other one. A
// promotion would not help, because the checkpoints are of a guest that hangs. The instance
// is kept until the log agrees, so that it is never gone without a successor.
func (v *VM) bootAnew() {
	v.instance.sayHung()
	switch {
	case !v.cfg.InSync.Has(v.Self) || v.disk.mirror.LocalFailed():
		v.giveUp()
	case v.instance.stopped():
		v.destroy()
	default:
		if v.cfg.Protection() == model.LevelFT {
			v.instance.loses()
		}
		v.proposal.make(pool.Change{Kind: pool.KindStart, Node: v.Self})
	}
}

// bootsHere reports whether a guest that rebooted itself is to be booted here, or one that hung here and was taken out of service for that, when it is
// cleared. The other home must not go on with its checkpoint before: that is of a guest that reboots once more, or hangs.
func (v *VM) bootsHere() bool {
	i := &v.instance
	return v.cfg.Level == model.LevelFT && (i.reboots || i.hungIn == v.cfg.Gen) && v.isPrimary() && v.disk.truth() && !v.partner.unable && !v.disk.retired()
}

// giveUp ends the instance because this host cannot go on with it; the other one starts the VM.
func (v *VM) giveUp() {
	v.destroy()
	v.cannotRun(true)
}

// fence destroys an instance that the pool went on without, and what it still wanted to say (R2).
func (v *VM) fence() {
	v.destroy()
	v.disk.record.guestFenced()
	v.notify(model.NoticeFenced, v.Self).Gen = v.instance.gen
}

// endGuest ends the guest of a VM that is off, or is not the pool's any more.
func (v *VM) endGuest() {
	if v.cfg.Shared {
		v.endShared()
	} else {
		v.destroy()
	}
}

func (v *VM) destroy() {
	v.instance.destroy()
	v.lose()
}

// died takes that the instance is gone without this host having destroyed it.
func (v *VM) died(ev *model.Event) {
	if v.instance.state != absent && !v.instance.earlier(ev.Gen) {
		v.instance.died(ev.Flags)
		v.lose()
	}
}

// lose notes that the instance on this host is gone, and everything that served it.
func (v *VM) lose() {
	source, returns := v.shipping.source, v.returning()
	v.guestEnds()
	v.instance.end()
	v.move.end()
	v.pairing.end()
	v.disk.end()
	v.storage.end()
	v.shipping.end()
	v.route.end()
	v.tell()
	if returns && source != nil {
		v.shipping.finish(source)
	}
}

// ensureDisk opens the local copy if it is time to; it reports whether it is open.
func (v *VM) ensureDisk() bool {
	if v.disk.due() {
		v.disk.open()
		v.shipping.reopened()
	}
	return v.disk.state == open
}

// opened takes the outcome of opening the local copy.
func (v *VM) opened(ev *model.Event) {
	if v.disk.opened(ev) {
		v.partner.disable(false)
		v.pairing.secondary.Applied(v.pairing.secondary.Newest()) // a copy that can be opened has taken what was applied to it
		v.shipping.recordRead(ev.Changed)
	}
}
