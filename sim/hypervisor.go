package sim

import (
	"time"

	"holdfast/engine/model"
	"holdfast/sim/guest"
)

// Durations of the toolstack and the guest.
const (
	createTime   = 250 * time.Millisecond
	activateTime = 12 * time.Millisecond
	bootTime     = 600 * time.Millisecond
	quietTime    = 400 * time.Microsecond // until a guest that is to be captured stands still, if it waits for no disk
	quietLook    = 200 * time.Microsecond
	stopTime     = 3 * time.Second // how long that may take
	suspendTime  = 1200 * time.Microsecond
	pageTime     = 5 * time.Microsecond
	probeTime    = time.Second // of the guest's watchdog
)

// launch begins to create an instance, or waits for the toolstack.
func (p *place) launch(e *model.Effect) {
	w := p.w
	p.opening, p.recovery.opening = opening{}, opening{}
	p.endOperations()
	p.destroy()
	p.dropRequests()
	if e.Kind == model.EffectActivate && p.health.Hang && len(p.landing) > 0 {
		launch := *e
		p.inst.stalled = &launch
		return
	}
	if e.Kind == model.EffectActivate && !p.land() {
		p.sayLater(model.EventStarted, e.Gen, activateTime, model.FlagError)
		return
	}
	p.inst.booting, p.inst.gen, p.inst.present = true, e.Gen, true
	p.inst.voided = p.m.incarnation
	p.pending.Replay()
	if e.Kind == model.EffectActivate {
		p.inst.fed = true
		w.monitor.activating(p, e.Epoch)
		p.dropOpenEpochs()
		p.dropJournal()
	} else {
		w.monitor.starting(p, e.Gen)
		p.replayRecovery()
	}
	w.monitor.points[p.vm.id].launched(w, p)
	launch := *e
	p.inst.launch = &launch
	if p.m.toolHang <= w.now {
		p.create()
	}
	w.tape.instance(p)
}

// create lets the toolstack create the instance that waits for it, if there is one.
func (p *place) create() {
	e := p.inst.launch
	if e == nil {
		return
	}
	p.inst.launch = nil
	d, flags := createTime, model.Flags(0)
	if e.Kind == model.EffectActivate {
		d, flags = activateTime, model.FlagCheckpoint
	}
	ev := p.labour(d, evLaunched)
	ev.gen, ev.epoch, ev.flags = e.Gen, e.Epoch, flags
}

// createAll lets the host's toolstack create what waits for it, unless it hangs.
func (m *member) createAll() {
	if m.toolHang > m.w.now {
		return
	}
	for _, p := range m.vms {
		if p != nil {
			p.create()
		}
	}
}

// launched ends the creation of an instance.
func (p *place) launched(flags model.Flags, gen model.Gen, epoch model.Epoch) {
	if !p.m.powered {
		return
	}
	if p.m.frozen { // the toolstack goes on when the host does
		ev := p.w.after(10*time.Millisecond, classDevice, p.m.id, evLaunched)
		ev.vm, ev.incarnation, ev.gen, ev.epoch, ev.flags = p.vm.id, p.inst.incarnation, gen, epoch, flags
		return
	}
	if p.createFails() {
		p.w.monitor.notStarted(p, gen)
		p.endInstance() // what there is to say of it is said here
		p.w.stage(StageLaunchFailed, p)
		p.m.tell(&model.Event{Kind: model.EventStarted, VM: p.vm.id, Gen: gen, Flags: model.FlagError})
		return
	}
	machine, err := guest.NewMachine(p.vm.guest)
	if err == nil && flags.Has(model.FlagCheckpoint) {
		err = machine.LoadImage(p.image, p.w.nextIncarnation())
	}
	if err != nil {
		p.w.violation("R3", p.vm.id, p.m.name+" activates what it does not hold: "+err.Error())
		return
	}
	p.inst.machine, p.inst.since = machine, p.m.time()
	p.w.monitor.runsAgain(p)
	incarnation := p.inst.incarnation
	if p.tellMovable(); p.inst.incarnation == incarnation {
		p.m.tell(&model.Event{Kind: model.EventStarted, VM: p.vm.id, Gen: gen})
	}
	if p.inst.incarnation != incarnation { // a fault struck at a stage that the engine reached just now
		return
	}
	if flags.Has(model.FlagCheckpoint) {
		p.inst.base = machine.CPU().Time
		p.inst.booting = false
		p.dropReplica()
		if machine.CPU().Boot == 0 { // the checkpoint is from before its system came up
			p.bootLater()
		}
		p.w.guestOut.Reset()
		machine.Pending(&p.w.guestOut)
		p.takeOut()
		switch {
		case !machine.CPU().Hung:
		case p.vm.hangs:
			p.probeLater()
		default:
			p.hang(false) // it ended while nobody had the guest
		}
		p.w.stage(StagePromoted, p)
	} else {
		p.inst.base = uint64(p.m.time())
		p.bootLater()
		p.w.stage(StageStarted, p)
	}
	p.w.tape.instance(p)
	p.captureNext()
}

// lastWord lets the engine hear, a moment after the instance has ended, what was on its way to say of it. For example,
// its creation failed, or its guest does not respond.
func (p *place) lastWord() {
	after := p.w.rHyper.Duration(0, probeTime)
	switch {
	case p.m.node == nil || !p.inst.present:
	case p.inst.machine == nil:
		p.sayLater(model.EventStarted, p.inst.gen, after, model.FlagError)
	case p.inst.machine.CPU().Hung:
		p.sayLater(model.EventResponding, p.inst.gen, after, 0)
	}
}

// sayLater lets this incarnation of the daemon hear something of an instance of the generation gen.
func (p *place) sayLater(kind model.EventKind, gen model.Gen, after time.Duration, flags model.Flags) {
	ev := p.w.after(after, classDevice, p.m.id, evGuest)
	ev.vm, ev.incarnation, ev.id, ev.gen, ev.io, ev.flags = p.vm.id, p.m.incarnation, uint64(kind), gen, model.IO{}, flags
}

// createFails reports whether a creation that ends now fails, and what it leaves behind.
func (p *place) createFails() bool {
	switch m := p.m; {
	case p.remnant: // the domain exists already
	case m.toolErrors > 0:
		m.toolErrors--
	case m.toolHalves > 0:
		m.toolHalves--
		p.remnant = true
	default:
		return false
	}
	return true
}

// bootLater lets the guest's system start after the time that a boot takes.
func (p *place) bootLater() {
	p.inst.booting = true
	ev := p.labour(bootTime, evBoot)
	ev.flags, ev.gen, ev.epoch = 0, 0, 0
}

// boot lets the guest's system start.
func (p *place) boot() {
	if p.m.frozen || p.inst.suspended {
		ev := p.w.after(10*time.Millisecond, classDevice, p.m.id, evBoot)
		ev.vm, ev.incarnation = p.vm.id, p.inst.incarnation
		return
	}
	p.inst.booting = false
	p.w.guestOut.Reset()
	p.inst.machine.SetTime(p.guestTime())
	if p.inst.machine.CPU().Hung { // no longer, and the watchdog finds that out too
		p.inst.turned = p.w.now
		p.probeLater()
	}
	p.inst.machine.Boot(p.w.nextIncarnation(), &p.w.guestOut)
	p.w.tape.boots[p.vm.id]++
	p.takeOut()
	p.w.tape.instance(p)
}

// runs reports whether the guest executes.
func (p *place) runs() bool {
	return p.inst.present && !p.inst.booting && !p.inst.suspended && p.inst.machine != nil && p.m.alive()
}

// crashGuest is the guest's own crash.
func (p *place) crashGuest() {
	if p.inst.present {
		p.w.monitor.wipes(p)
		p.endGuest(0)
	}
}

// adopt gives the instance a new generation and lets it run if it is suspended. When the daemon begins to serve it, it is
// told of everything that the guest waits for.
func (p *place) adopt(e *model.Effect) {
	p.inst.gen, p.inst.final = e.Gen, false
	if e.Flags.Has(model.FlagOn) {
		p.inst.voided = p.m.incarnation
		p.dropUnseen()
		p.pending.Replay()
		p.w.stage(StageAdopted, p)
		p.plug.asked = false
		p.askOutput()
	}
	if p.inst.suspended && !p.inst.capturing {
		p.inst.suspended = false
		p.deliverWaiting()
	}
	p.askAll()
	p.w.tape.instance(p)
}

// capture has the guest stand still, to stage its state. It comes after what an earlier incarnation of the daemon
// has begun: a creation, or another capture.
func (p *place) capture(e *model.Effect) {
	if !p.inst.present {
		return
	}
	if p.inst.capturing || p.inst.machine == nil {
		next := *e
		p.inst.capture = &next
		return
	}
	p.inst.capturing, p.inst.final, p.inst.stopBy = true, e.Flags.Has(model.FlagFinal), p.w.now.Add(stopTime)
	ev := p.labour(quietTime, evQuiet)
	ev.gen, ev.epoch, ev.flags = e.Gen, e.Epoch, e.Flags
}

// quiet stages the state of the guest, which has worked until now. It does not stand still as long as it waits for its disk.
func (p *place) quiet(flags model.Flags, gen model.Gen, epoch model.Epoch) {
	w, full := p.w, flags.Has(model.FlagFull)
	waits := len(p.inst.calls) > 0 && !p.inst.machine.CPU().Hung
	switch {
	case !p.m.powered:
		return
	case p.m.frozen || waits && w.now < p.inst.stopBy:
		again := quietLook
		if p.m.frozen {
			again = 10 * time.Millisecond
		}
		ev := w.after(again, classDevice, p.m.id, evQuiet)
		ev.vm, ev.incarnation, ev.gen, ev.epoch, ev.flags, ev.id = p.vm.id, p.inst.incarnation, gen, epoch, flags, 0
		return
	case waits:
		p.inst.capturing, p.inst.final = false, false
		p.m.tell(&model.Event{Kind: model.EventCaptured, VM: p.vm.id, Gen: gen, Epoch: epoch, Flags: model.FlagError})
		p.captureNext()
		return
	}
	p.inst.suspended = true
	if !full && !p.plug.passing { // else output passes, and goes on to
		p.plug.mark(epoch)
	}
	overlaps := flags.Has(model.FlagOn)
	staged := p.staged.add(w, epoch, overlaps)
	p.inst.machine.SetTime(p.guestTime())
	p.inst.machine.Capture(full, &staged.ck)
	staged.state, staged.copy, staged.at = p.inst.incarnation, p.copy.number, w.now
	p.stageBulk(staged)
	w.monitor.captured(p, epoch, full)
	d := suspendTime + time.Duration(staged.pages())*pageTime
	w.tape.stopped(d * time.Duration(p.m.slow))
	ev := p.labour(d, evResume)
	ev.gen, ev.epoch, ev.flags = gen, epoch, flags
	if overlaps {
		w.stage(StageOverlapped, p)
	}
	w.stage(StageCapturing, p)
}

// captureNext begins the capture that had to wait, if there is one.
func (p *place) captureNext() bool {
	next := p.inst.capture
	if next == nil {
		return false
	}
	p.inst.capture = nil
	p.capture(next)
	return true
}

// captured ends the capture.
func (p *place) captured(flags model.Flags, gen model.Gen, epoch model.Epoch) {
	if !p.m.powered {
		return
	}
	if p.m.frozen {
		ev := p.w.after(10*time.Millisecond, classDevice, p.m.id, evResume)
		ev.vm, ev.incarnation, ev.gen, ev.epoch, ev.flags = p.vm.id, p.inst.incarnation, gen, epoch, flags
		return
	}
	p.inst.capturing = false
	if p.captureNext() {
		return
	}
	staged := p.staged.get(epoch)
	if p.m.node == nil || staged == nil {
		if p.m.node != nil && p.inst.voided == p.m.incarnation && !p.inst.final {
			p.inst.suspended = false // another incarnation has adopted it, and waits for no state of it
			p.deliverWaiting()
		}
		return // if nobody is there to let it run, it stays suspended until it is adopted
	}
	pages, offer := staged.pages(), model.Flags(0)
	if p.offersOverlap(staged) {
		offer = model.FlagOn
	}
	incarnation := p.inst.incarnation
	p.w.stage(StageCaptured, p)
	if p.inst.incarnation != incarnation {
		return
	}
	if !p.inst.final {
		p.gate.Close()
		p.inst.suspended = false
		p.deliverWaiting()
		p.w.stage(StageEpoch, p)
	}
	if p.inst.incarnation != incarnation {
		return
	}
	ev := p.w.add(p.w.now, classDevice, p.m.id, evCaptured) // as on a real host, the guest is ahead of the engine
	ev.vm, ev.incarnation, ev.gen, ev.epoch, ev.id, ev.flags = p.vm.id, incarnation, gen, epoch, uint64(pages), offer
}

// sayCaptured tells the engine of a checkpoint, and then of what the guest has asked for since.
func (p *place) sayCaptured(e *event) {
	p.m.tell(&model.Event{Kind: model.EventCaptured, VM: p.vm.id, Gen: e.gen, Epoch: e.epoch, Count: uint32(e.id), Flags: e.flags})
	p.openGate()
}
