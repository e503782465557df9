package vm

import (
	"holdfast/engine/model"
	"holdfast/engine/planted"
	"holdfast/engine/pool"
)

// right is the right of this incarnation of this node to launch the VM, which it won in the log.
type right struct {
	won   model.Gen // the configuration that gave it
	in    model.Gen // the one in which it holds: that, or one that changed nothing of it; 0: there is none
	cause pool.Kind // boot, or promotion
}

// entitle finds out whether this node may launch the VM in next, which is about to follow the known configuration. It
// may if it proposed next. It also may if it might before, and only the generation moved, at the word of somebody else.
// When the VM runs, the right is used.
func (i *instance) entitle(next *pool.Config) {
	before, r := i.cfg.Gen, &i.right
	if next.Off || next.Cause == pool.KindStart || next.Cause == pool.KindPromote || next.Primary != i.cfg.Primary {
		i.wentOff, i.reboots = false, false // the log has agreed, or the VM runs again
	}
	if i.cfg.Off || next.Cause == pool.KindOn || next.Cause == pool.KindStart {
		i.bootIn = next.Gen
	}
	i.saidOff = i.saidOff && next.Off && next.Cause != pool.KindOff
	switch next.Cause {
	case pool.KindStart, pool.KindPromote:
		if *r = (right{}); next.By == i.Self && next.Incarnation == i.node.Incarnation() {
			*r = right{won: next.Gen, in: next.Gen, cause: next.Cause}
		}
	case pool.KindBump, pool.KindOverride, pool.KindAddRecovery, pool.KindRemoveRecovery:
		moved := next.Gen == before+1 || next.Gen == before.In(next.Gen.Era())
		if r.in == 0 || r.in != before || !moved {
			r.in = 0
			return
		}
		r.in = next.Gen
	default:
		r.in = 0
	}
}

// bringUp launches the instance that this incarnation of this node won in the log, or asks for one.
func (v *VM) bringUp() {
	i := &v.instance
	switch {
	case v.staysOff():
		if v.cfg.Off {
			v.resyncWhileOff()
		}
	case v.awaitsLease():
	case !i.mayLaunch() && v.passesOn():
	case !i.mayLaunch():
		v.endIdle()
		v.seekStart()
	case v.now() < i.retryAt:
		v.lookAgain(i.retryAt)
	case !i.barred() && v.ensureDisk() && !v.disk.record.partial():
		v.launch()
	}
}

// waive gives up the right to launch.
func (i *instance) waive() { i.right = right{} }

// mayLaunch reports whether the right to launch holds and was not used yet.
func (i *instance) mayLaunch() bool { return i.right.in == i.cfg.Gen && i.launched != i.cfg.Gen }

// barred reports whether the VM is out of service, so that the node must not use its right to launch. A home that had
// not heard of that may have won the right. What an operator ordered is carried out.
func (i *instance) barred() bool {
	return i.stopped() && i.right.won != i.forced && i.right.won != i.cfg.History
}

// launch runs the VM here under the present configuration, at most once: from the memory that this host holds, or from its disk.
func (v *VM) launch() {
	i, p := &v.instance, &v.pairing
	v.disk.trust() // only an operator's command gets here with a copy that is not the truth
	if v.recoveryCopyMayBeNewer() {
		v.disk.record.leavePrivateBranch()
	}
	i.begin()
	var last model.Epoch
	if i.right.cause == pool.KindPromote {
		last = p.secondary.Newest()
		i.activate(last)
	} else {
		if i.losesIn == i.right.won-1 {
			// Now it is decided. Before, this host may not have heard that the VM goes on elsewhere.
			v.notify(model.NoticeStateLost, v.Self).Gen = v.cfg.Gen
		}
		p.secondary.Reset(0, v.out())
		i.boot()
	}
	v.serve(last)
}

// begin notes that an instance is being created under the present configuration.
func (i *instance) begin() {
	i.launched, i.born, i.gen, i.state = i.cfg.Gen, i.cfg.Gen, i.cfg.Gen, starting
	i.failures.attempt(i.now())
}

// boot has the VM started from its disk.
func (i *instance) boot() { i.out().Add(model.EffectStart, i.id).Gen = i.gen }

// activate has the VM go on from the checkpoint of the epoch.
func (i *instance) activate(epoch model.Epoch) {
	if planted.On(planted.PromoteOlder) {
		epoch--
	}
	e := i.out().Add(model.EffectActivate, i.id)
	e.Gen, e.Epoch = i.gen, epoch
}

// serve makes what an instance on this host needs.
func (v *VM) serve(last model.Epoch) {
	marks := v.disk.serve(v.partner.home, v.instance.gen)
	v.shipping.begin(marks)
	v.pairing.serve(last)
}

// started takes the outcome of a launch.
func (v *VM) started(ev *model.Event) {
	i, refused := &v.instance, ev.Flags.Has(model.FlagError)
	if i.state == absent || i.earlier(ev.Gen) || i.state == starting && ev.Gen != i.gen || i.state != starting && !refused {
		return
	}
	if v.cfg.Shared {
		v.sharedStarted(refused)
		return
	}
	promoted := i.right.cause == pool.KindPromote
	if refused {
		i.couldNot(promoted && i.state == starting && v.pairing.secondary.Newest() != 0)
		v.lose()
		i.retryLater()
		notice := v.notify(model.NoticeRefused, v.Self)
		notice.Gen, notice.Detail = i.gen, "the hypervisor could not create the instance; trying again"
		return
	}
	i.runs()
	v.pairing.forget()
	kind := model.NoticeStarted
	if promoted {
		kind = model.NoticePromoted
	}
	notice := v.notify(kind, v.Self)
	notice.Gen, notice.Epoch = i.gen, v.pairing.primary.Acked()
	if v.cfg.Exposed() { // else its output and its writes wait until the other copy is detached
		v.sayExposed()
		v.pairing.primary.Pass(v.out())
	}
	v.route.update(i.gen)
	v.tell()
}

// couldNot notes that the instance could not be created, and clears away what is left of it. kept says that its checkpoint is still there.
func (i *instance) couldNot(kept bool) {
	if kept && !planted.On(planted.PromoteOnce) {
		i.launched = 0
	} else {
		i.right.in = 0
	}
	if i.right.cause == pool.KindStart {
		i.failedIn = i.gen
		i.failures.add(i.now(), i.Timing.ColdStartAfter)
	}
	if !planted.On(planted.RemnantKept) {
		i.destroy() // what is left behind would be in the way
	}
}

// retryLater puts off the next launch.
func (i *instance) retryLater() { i.retryAt = i.now().Add(i.Timing.RepairEvery) }

// runs notes that the instance was created, which uses the right to it.
func (i *instance) runs() { i.state, i.right.in, i.failures = running, 0, bootFailures{} }
