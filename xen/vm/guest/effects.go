package guest

import (
	"holdfast/engine/model"
	"holdfast/xen/vm/guestnet"
	"holdfast/xen/vm/volume"
	"time"
)

// handlers perform the effects on domains and tunnels.
var handlers = map[model.EffectKind]func(*VM, *model.Effect){
	model.EffectStart:    (*VM).boot,
	model.EffectActivate: (*VM).activate,
	model.EffectAdopt:    (*VM).adopt,
	model.EffectShutdown: (*VM).shutDown,
	model.EffectDestroy:  (*VM).performDestroy,
	model.EffectErase:    func(v *VM, e *model.Effect) { v.erase(e) },

	model.EffectPrecopy: whileRunning((*instance).precopy),
	model.EffectCapture: whileRunning((*instance).capture),
	model.EffectSeal:    (*VM).seal,
	model.EffectApply:   (*VM).apply,
	model.EffectDiscard: (*VM).discard,

	model.EffectTestStart: (*VM).startTest,
	model.EffectTestStop:  func(v *VM, _ *model.Effect) { v.stopTest() },

	model.EffectAnnounce: func(v *VM, _ *model.Effect) { v.port.Redirect(model.NoNode) },
	model.EffectVia:      func(v *VM, e *model.Effect) { v.port.Redirect(e.Node) },
	model.EffectLease:    whileRunning((*instance).lease),
	model.EffectForward:  (*VM).forward,
}

// whileRunning ignores an effect on an instance that is not running. Its output waits until it is.
func whileRunning(perform func(*instance, *model.Effect)) func(*VM, *model.Effect) {
	return func(v *VM, e *model.Effect) {
		if i := v.running(); i != nil {
			perform(i, e)
		}
	}
}

func (h *Host) handleEffects() {
	handle := func(perform func(*VM, *model.Effect), kinds ...model.EffectKind) {
		h.cfg.Node.Handle(func(e *model.Effect) {
			if v := h.Get(e.VM); v != nil {
				perform(v, e)
			}
		}, kinds...)
	}
	for kind, perform := range handlers {
		handle(perform, kind)
	}
	handle(whileRunning((*instance).commandPlugs), guestnet.Effects()...)
	handle((*VM).performDisk, volume.Effects()...)
	h.cfg.Node.Handle(func(e *model.Effect) { h.forget(e.VM, e.Gen) }, model.EffectLetGo)
	h.cfg.Node.Handle(h.withdrawTickets, model.EffectWithdraw)
}

func (h *Host) withdrawTickets(e *model.Effect) {
	if h.cfg.Issuer.Withdraw(e.VM) {
		h.cfg.Node.Later(model.Event{Kind: model.EventWithdrawn, VM: e.VM, ID: e.ID})
	}
}

func (v *VM) performDisk(e *model.Effect) {
	if v.shared != nil {
		v.shared.Perform(e)
		return
	}
	if v.volume == nil {
		volume.PerformWithoutDisk(v.env, e)
		return
	}
	v.volume.Perform(e)
}

func (v *VM) forward(e *model.Effect) {
	if e.Flags.Has(model.FlagOn) {
		v.port.Carry(e.Node)
	} else {
		v.port.Carry(model.NoNode)
	}
}

func (i *instance) commandPlugs(e *model.Effect) {
	if e.Kind == model.EffectPass || e.Kind == model.EffectDrop {
		i.source.Unpair()
	}
	if i.output.Perform(e.Kind); e.Kind == model.EffectRelease {
		i.source.Released()
	}
}

func (i *instance) lease(e *model.Effect) { i.output.Lease(time.Duration(e.Count) * time.Microsecond) }

func (i *instance) capture(e *model.Effect) {
	i.output.Capturing(e.Flags.Has(model.FlagFull))
	i.source.Capture(e)
}
