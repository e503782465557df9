package sim

import "holdfast/engine/model"

// tellInstance tells a new life of the daemon of the instance that it finds.
func (p *place) tellInstance() {
	p.m.tell(&model.Event{Kind: model.EventInstance, VM: p.vm.id, Gen: p.inst.gen, Flags: p.inst.asked})
}

// graceful reports whether the daemon here moves the guest without destroying it.
func (p *place) graceful() bool { return p.vm.spec.Moves != model.MoveDefault }

// tellMovable tells the engine where the guest can move live.
func (p *place) tellMovable() {
	if !p.graceful() || p.w.sabotage.HideMovable {
		return
	}
	ev := model.Event{Kind: model.EventMovable, VM: p.vm.id}
	if p.vm.spec.Moves == model.MoveLive {
		for _, m := range p.w.nodes[1:] {
			ev.Hosts = ev.Hosts.With(m.id)
		}
	}
	p.m.tell(&ev)
}

// Moving reports whether a host is copying the VM's memory for a planned move, or shutting its guest down for one.
func (w *World) Moving(vm model.VMID) bool {
	for _, m := range w.nodes[1:] {
		if m.node != nil && m.node.Moving(vm) != 0 {
			return true
		}
	}
	return false
}
