package vm

import (
	"holdfast/engine/mirror"
	"holdfast/engine/model"
	"holdfast/engine/pair"
	"holdfast/engine/planted"
	"holdfast/engine/pool"
)

// run keeps a running VM in line with the configuration and its redundancy complete.
func (v *VM) run() {
	if v.cfg.Gen != v.instance.gen && (v.cfg.Cause == pool.KindStart || v.instance.right.in == v.cfg.Gen) {
		v.destroy() // it hung, and another one was decided, perhaps in a generation that others have moved on since
		v.bringUp()
		return
	}
	if v.cfg.Gen != v.instance.gen {
		v.adopt()
	}
	if v.instance.shutDown() {
		v.endGuest()
		if !v.cfg.Off && !v.returns() {
			v.bringUp()
		}
		return
	}
	v.route.update(v.instance.gen)
	v.askForLease()
	if !v.cfg.Off && v.instance.hangs() {
		v.bootAnew()
		return
	}
	if !v.hasKeptCopy() { // that may lack an unfinished write of the last guest, and have no record of it
		v.shipping.ship(v.instance.gen)
	}
	switch {
	case v.pairing.primary.InStopAndCopy():
		v.awaitPromotion()
		return
	case v.beginReturn() || !v.checkLocal() || v.rehome():
		return
	case v.pairing.troubled() || v.abandonsSwitch() || v.outputLeavesEarly():
		v.losePartner()
		return
	case v.yields():
		v.giveAway()
	default:
		v.move.rest()
		v.cancelLive()
	}
	if v.instance.state == running {
		v.replicate()
		v.replaceFormerHome()
	}
}

// outputLeavesEarly reports whether the other home could take over although the guest's output does not wait for it. Output that cannot
// be held back is safe only in an exposed configuration (R1, R2).
func (v *VM) outputLeavesEarly() bool {
	return v.bypassed && v.cfg.InSync.Has(v.Self) && v.cfg.InSync.Has(v.partner.home)
}

// adopt takes over a newer configuration under which the VM goes on running here.
func (v *VM) adopt() {
	now, out, m := v.now(), v.out(), v.disk.mirror
	kept := v.instance.gen == v.instance.born && m.Remote() == mirror.InSync // until this boot, so it has not failed
	v.pairing.endStopAndCopy()
	v.instance.follow()
	gen := v.instance.gen
	wasLocal, wasRemote := m.Local(), m.Remote()
	if m.Partner() != v.partner.home {
		v.pairing.rehomed()
		v.notify(model.NoticeRehomed, v.partner.home).Gen = gen
	}
	m.Reconfigure(now, v.Self, gen, v.cfg.InSync, out)
	// Somebody else may have moved the generation once more since this host's Detach or Attach: what they did counts.
	hadLocal, hadRemote := wasLocal == mirror.InSync, wasRemote == mirror.InSync
	hasLocal, hasRemote := m.Local() == mirror.InSync, m.Remote() == mirror.InSync
	switch {
	case hadLocal && !hasLocal:
		v.disk.fail()
		v.notify(model.NoticeDegraded, v.Self).Gen = gen
		v.notify(model.NoticeRedirected, v.partner.home).Gen = gen
	case !hadLocal && hasLocal || !hadRemote && hasRemote:
		v.sayAttached(!hadLocal && hasLocal)
	case v.cfg.Cause == pool.KindLevel:
		v.notify(model.NoticeLevel, v.Self).Detail = v.cfg.Level.String()
	case !kept && (v.cfg.Cause == pool.KindDetach || hadRemote && !hasRemote):
		v.notify(model.NoticeDegraded, v.partner.home).Gen = gen
	}
	// In an exposed configuration nothing waits for the other home, also if this host had asked to take it in: that is void now.
	// A Bump of this host's own settles what it had asked for; that of the host with the recovery copy is not about the session.
	if v.cfg.Exposed() && !v.resyncGoesOn() || v.cfg.Cause == pool.KindBump && v.cfg.By == v.Self {
		v.pairing.disconnect()
	}
	if v.cfg.Exposed() {
		v.sayExposed()
		v.pairing.primary.Pass(out)
		v.pairing.primary.Prove(v.cfg.Level == model.LevelFT)
	} else {
		v.pairing.primary.Continue(gen)
	}
}

// resyncGoesOn reports whether the new configuration changes only the recovery copy while a resync copies extents. Nothing waits
// for the other home then, and a new session would copy some of them again.
func (v *VM) resyncGoesOn() bool {
	return recoveryOnly(v.cfg.Cause) && v.disk.mirror.Remote() == mirror.Copying && v.pairing.primary.State() == pair.Passing
}

func recoveryOnly(k pool.Kind) bool { return k == pool.KindAddRecovery || k == pool.KindRemoveRecovery }

// sayAttached says that a copy is in sync again, and what that is good for.
func (v *VM) sayAttached(own bool) {
	node, gen := v.partner.home, v.instance.gen
	if own {
		node = v.Self
		v.disk.trust()
		v.notify(model.NoticeDirect, node).Gen = gen
	}
	v.notify(model.NoticeAttached, node).Gen = gen
	if v.cfg.InSync == v.cfg.Homes && !v.cfg.Exposed() && !v.cfg.DiskOnly {
		v.notify(model.NoticeProtected, v.Self).Gen = gen
	}
}

// checkLocal does what a failed local disk asks for. At level ha the VM goes on over the other host's copy. At ft it goes
// on there from the last checkpoint: a guest that waits for its disk does not stand still for another one. At restart it
// is restarted there. checkLocal reports whether there is nothing to wait for.
func (v *VM) checkLocal() bool {
	m, out := v.disk.mirror, v.out()
	level := v.cfg.Protection()
	if m.LocalFailed() && !v.diskRedirected() {
		v.pairing.primary.CancelUpgrade(v.now(), v.instance.gen, out) // the other copy may have to serve the guest
	}
	switch {
	case m.Local() == mirror.Absent:
		v.ensureDisk()
		if v.disk.intent != nil && m.Connected() {
			v.resyncLocal()
		}
	case !m.LocalFailed():
		v.cannotRun(false)
	case m.Local() != mirror.InSync && v.pairing.attachedIn == v.cfg.Gen:
		v.proposal.make(pool.Change{Kind: pool.KindBump}) // the log may still take it in: it stays needed until then
		return false
	case m.Local() != mirror.InSync:
		m.LocalLost(v.now(), out)
		v.disk.fail()
	case level != model.LevelRestart && v.pairing.troubled():
		return true // the other home is no better: it may have lost its cache, or the checkpoint
	case v.cfg.DiskOnly && v.pairing.primary.Checkpoints():
		v.attachMemory() // the other copy holds writes back and cannot serve the guest, so it goes on as at ft
		return false
	case level == model.LevelFT && v.cfg.Off:
		v.disk.sayBroken()
		v.endGuest() // a VM that is off does not fail over, so its guest would wait for its disk for ever
		return false
	case level == model.LevelFT || v.switching() && !v.pairing.troubled():
		v.disk.sayBroken()
		v.cannotRun(true) // the instance stays until the log has the other home go on: that may be lost just now
		return false
	case level == model.LevelHA:
		v.proposal.make(pool.Change{Kind: pool.KindDetach, Node: v.Self})
		return false
	default:
		v.giveUp()
		v.disk.fail()
		return false
	}
	return true
}

// handOver has the guest stay suspended with the next checkpoint, for the other home to go on with it.
func (v *VM) handOver() {
	v.leaves = true
	v.pairing.primary.HandOver(v.now())
}

// replicate does the next step towards full redundancy, and keeps it going.
func (v *VM) replicate() {
	if v.cfg.Level == model.LevelNone {
		return
	}
	if planted.On(planted.NeverReprotect) && v.cfg.Gen > 4 && v.pairing.session == 0 {
		return
	}
	if v.pairing.session == 0 {
		v.openSession()
		return
	}
	p, m := &v.pairing, v.disk.mirror
	copyIsLocal, synced := m.Synced()
	switch {
	case synced && copyIsLocal:
		if v.localRecorded() {
			v.attach(v.Self, 0)
		}
	case synced && !v.cfg.InSync.Has(v.partner.home):
		v.join()
	case m.Local() != mirror.InSync && m.Connected() && p.primary.Session() != p.session:
		p.begin(v.instance.gen)
	case v.cfg.DiskOnly:
		v.upgrade()
	}
	v.replicates = true
	v.capture()
}

// capture ends the epoch if it is time. The guest stays suspended if the other home is to go on with it.
func (v *VM) capture() {
	if v.diskRedirected() {
		v.stopAndCopy()
		return
	}
	v.pairing.capture(v.instance.gen, v.handsOver)
}

// openSession asks the partner to be, or to become, this VM's second home.
func (v *VM) openSession() {
	p, peer, only := &v.pairing, v.partner.peer(), v.cfg.InSync == model.Nodes(v.partner.home)
	avoided := v.node.Retired(pool.Part{Component: model.ComponentHost, Node: v.partner.home}) // it failed so often that nothing is built on it
	switch {
	case !peer.Answers() || avoided && !v.cfg.InSync.Has(v.partner.home): // reconcile runs again when it is heard
	case v.now() < p.openAt:
		v.lookAgain(p.openAt)
	case v.now() < p.suspendBackoff.restTo && v.cfg.Level == model.LevelFT && !only: // only there: the guest needs its disk
		v.lookAgain(p.suspendBackoff.restTo)
	case only && p.incarnation != 0 && p.incarnation != peer.Incarnation:
		// The only copy may have forgotten writes that the guest never flushed. To the guest that
		// must look like what it is, a loss of power.
		v.giveUp()
	default:
		p.open()
	}
}

// join replicates to a copy whose disk is complete until its proof is complete too, and proposes it.
func (v *VM) join() {
	if v.cfg.Off {
		return // the copy joins when the guest has ended; SharesBranch relies on that
	}
	p, recorded := v.pairing.primary, v.partnerRecorded()
	if v.bypassed {
		return // the copy goes on getting every write, but must not take over: see outputLeavesEarly
	}
	if p.State() == pair.Passing {
		if v.instance.leaving && v.cfg.Level == model.LevelFT {
			return // the guest is shutting down: its memory is not worth a copy
		}
		v.pairing.begin(v.instance.gen)
	}
	if base, ready := p.Base(); ready && recorded {
		if v.cfg.Level != model.LevelFT {
			base = 0
		}
		v.attach(v.partner.home, base)
	}
}

func (v *VM) attach(node model.NodeID, base model.Epoch) {
	v.pairing.attaches()
	v.proposal.make(pool.Change{Kind: pool.KindAttach, Node: node, BaseEpoch: base})
}

// losePartner goes on without the partner: by the log's word, where it may have become a part of the VM.
func (v *VM) losePartner() {
	p, other := &v.pairing, v.partner.home
	if planted.On(planted.ReleaseOnSuspicion) && p.primary.State() == pair.Holding {
		p.primary.Pass(v.out())
	}
	switch {
	case v.cfg.InSync.Has(other) && v.cfg.InSync.Has(v.Self):
		v.proposal.make(pool.Change{Kind: pool.KindDetach, Node: other})
	case v.cfg.InSync.Has(other) && (p.attachedIn == v.cfg.Gen || p.primary.Failed()):
		// Nothing but the remote copy is left. It may have refused because it once proposed to take
		// over, and the own copy may still be taken in: a new generation settles both.
		v.proposal.make(pool.Change{Kind: pool.KindBump})
	case v.cfg.InSync.Has(other):
		p.disconnect() // wait for it
	case p.attachedIn == v.cfg.Gen:
		v.proposal.make(pool.Change{Kind: pool.KindBump}) // the attach may still be decided
	default:
		p.abandon()
	}
}
