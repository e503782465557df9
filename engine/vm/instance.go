package vm

import (
	"time"

	"holdfast/engine/model"
	"holdfast/engine/planted"
	"holdfast/engine/pool"
)

// state is what this host has of a running VM.
//
//	         launch                 EventStarted
//	absent ─────────► starting ───────────────────► running
//	  ▲                   │ could not be created      │ died, fenced, given up
//	  └───────────────────┴───────────────────────────┘
//
// An instance that an earlier life of the daemon left behind is foreign, and so is one that has to be served anew. It runs, but nothing leaves it
// until the log has confirmed that it is still the VM's.
type state uint8

const (
	absent state = iota
	starting
	running
	foreign
)

// instance is the VM's instance on this host, and the right to launch one.
type instance struct {
	*common
	*instanceHistory
	state state
	gen   model.Gen // configuration that it runs under
	born  model.Gen // generation of the newest one that this life launched

	bootIn   model.Gen  // newest generation that asked for a boot, on either home
	retryAt  model.Time // when to try to launch again
	failures bootFailures

	goneIn    model.Gen // generation in which this home had no instance left
	goneSince model.Time

	foundAt model.Time // since when the instance is foreign

	silentSince model.Time // since when the guest has not responded; Never: it does

	offBy   model.Time // when a guest that was asked to power itself off is ended, which may be Never; 0: it was not asked
	leaving bool       // it is asked to for a planned move, or a start has followed its stop, and the VM is booted again
	reboots bool       // its guest rebooted itself, and the log has not agreed yet that it boots
	wentOff bool       // its guest powered itself off, and the log has not agreed yet
	saidOff bool       // it was said that the VM is off

	stoppedEarlier bool // an earlier life has asked its guest to power itself off, because the VM was switched off
}

// found notes an instance of which only the log can say whether it is still the VM's: an earlier life left it behind, or it has to be served anew.
func (i *instance) found(gen model.Gen) { i.state, i.gen, i.foundAt = foreign, gen, i.now() }

// inherit notes whether an earlier life has asked the guest to shut down, for a move or for a stop.
func (i *instance) inherit(why model.Flags) {
	i.leaving, i.stoppedEarlier = why.Has(model.FlagOn), why.Has(model.FlagOff)
}

// follow has the instance run under the present configuration.
func (i *instance) follow() {
	i.gen = i.cfg.Gen
	i.out().Add(model.EffectAdopt, i.id).Gen = i.gen
}

// own makes the instance one of the present generation that this node serves from now on. An earlier life took what its
// guest waits for, or machines that an override made void. So the runner tells of it again.
func (i *instance) own() {
	i.state, i.gen = running, i.cfg.Gen
	e := i.out().Add(model.EffectAdopt, i.id)
	e.Gen, e.Flags = i.gen, model.FlagOn
}

// keep has an instance that an earlier life left behind count as one of the present generation: it was by right until here.
func (i *instance) keep() { i.gen = i.cfg.Gen }

func (i *instance) destroy() { i.out().Add(model.EffectDestroy, i.id).Gen = i.gen }

// end notes that the instance is gone.
func (i *instance) end() {
	i.offBy, i.leaving, i.stoppedEarlier = 0, false, false
	i.state, i.goneIn, i.goneSince, i.silentSince = absent, i.cfg.Gen, i.now(), model.Never
}

// missed notes that there is no instance in this generation, and reports whether that is news.
func (i *instance) missed() bool {
	if i.goneIn == i.cfg.Gen {
		return false
	}
	i.goneIn, i.goneSince = i.cfg.Gen, i.now()
	return true
}

// earlier reports whether an event of the generation gen is about an instance before the present one.
func (i *instance) earlier(gen model.Gen) bool { return gen < i.born }

// stopped reports whether the VM is out of service, or switched off, so that it is not to be started any more.
func (i *instance) stopped() bool {
	return i.cfg.Off || i.wentOff || i.node.OutOfService(pool.Part{Component: model.ComponentVM, VM: i.id})
}

// whyStopped returns why a VM is not to be started or moved.
func (i *instance) whyStopped() Obstacle {
	if i.cfg.Off || i.wentOff {
		return off
	}
	return retired
}

// off and retired are why a VM stays where it is.
var (
	off     = Obstacle{model.CodeOff, "the VM is switched off, and stays where it is; start it first"}
	retired = Obstacle{model.CodeOutOfService, "the VM is out of service because of its failures, and stays where it is; clear its faults, and try again to move it"}
)

// shutDown asks the guest of a VM that is off, or is leaving, to end, and reports whether its time is over: it is to be ended. If the VM
// is switched on again before, the guest completes its shutdown and boots anew, as after a move that has failed.
func (i *instance) shutDown() bool {
	asked := i.offBy != 0 || i.stoppedEarlier
	switch {
	case !i.cfg.Off && !i.leaving && !asked:
		return false
	case i.offBy == 0 || i.cfg.Off == i.leaving: // it has not been asked, or for the opposite purpose
		i.offBy = model.Never
		if limit := i.Timing.ShutdownAfter; limit > 0 {
			i.offBy = i.now().Add(limit)
		}
		e := i.out().Add(model.EffectShutdown, i.id)
		if e.Gen, i.leaving = i.gen, !i.cfg.Off; i.leaving {
			e.Flags = model.FlagOn
		}
	}
	i.lookAgain(i.offBy)
	over := i.now() >= i.offBy
	i.reboots = i.reboots || over && i.leaving
	return over
}

// leave asks the guest to shut down for a planned move. That cannot be taken back: if the move fails, the VM boots here.
func (i *instance) leave() {
	i.leaving = true
	i.shutDown()
}

// allow sets the time that is left to a guest that was asked to shut down.
func (i *instance) allow(left time.Duration) {
	if i.offBy != 0 {
		i.offBy = i.now().Add(left)
	}
}

// died takes that the instance is gone without this host having destroyed it.
func (i *instance) died(how model.Flags) {
	i.right.in = 0
	own := i.isPrimary() && (i.state == running || i.gen == i.cfg.Gen)
	switch off, reboots := how.Has(model.FlagOff), how.Has(model.FlagOn); {
	case i.cfg.Off:
	case i.leaving && (off || reboots):
		i.reboots = own
	case i.stoppedEarlier && (off || reboots): // it obeys a stop that a start has followed
	case off:
		i.wentOff = own
	case reboots && own:
		i.reboots = true
		i.notify(model.NoticeRebooted, i.Self).Gen = i.cfg.Gen
	case !reboots:
		i.failed()
	}
}

// sayOff says, once after each stop, that the VM is off.
func (i *instance) sayOff() {
	if i.cfg.Off && !i.saidOff {
		i.saidOff = true
		i.notify(model.NoticeOff, i.Self).Gen = i.cfg.Gen
	}
}

// failed counts a crash or a hang of the guest.
func (i *instance) failed() { i.node.Fault(pool.Part{Component: model.ComponentVM, VM: i.id}) }

// responding takes whether the guest responds to its watchdog or to the host's probes.
func (i *instance) responding(ev *model.Event) {
	switch {
	case i.state == absent || i.earlier(ev.Gen):
	case ev.Flags.Has(model.FlagOn):
		i.silentSince, i.hungIn = model.Never, 0
	case i.silentSince == model.Never:
		i.silentSince = i.now()
	}
}

// hangs reports whether the guest has not responded for too long.
func (i *instance) hangs() bool {
	if i.silentSince == model.Never || i.leaving || planted.On(planted.HangIgnored) {
		return false
	}
	due := i.silentSince.Add(i.Timing.HangAfter)
	i.lookAgain(due)
	return i.now() >= due
}

// sayHung says and counts, once in a generation, that the guest hangs.
func (i *instance) sayHung() {
	if i.hungIn != i.cfg.Gen {
		i.hungIn = i.cfg.Gen
		i.notify(model.NoticeHung, i.Self).Gen = i.cfg.Gen
		i.failed()
	}
}

// force notes that an operator orders the VM to be started here out of the present generation.
func (i *instance) force() { i.forced = i.cfg.Gen + 1 }

// loses notes that this home asks to boot the VM without the memory that was promised.
func (i *instance) loses() { i.losesIn = i.cfg.Gen }
