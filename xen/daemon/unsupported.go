package daemon

import "holdfast/engine/model"

// unsupportedEffects belong to features that the engine has and the daemon does not offer. No command leads to them.
var unsupportedEffects = []model.EffectKind{
	// Shared storage. Such a VM never boots here, so no watchdog has to stop it.
	model.EffectWatchdogNext, model.EffectWatchdogKeep, model.EffectWatchdogOff,
}

func (p *parts) unsupported(e *model.Effect) {
	p.node.Log().Error("this version of the daemon does not support an effect", "effect", e.Kind, "vm", e.VM)
}
