package sim

import (
	"strconv"
	"time"

	"holdfast/engine/model"
	"holdfast/engine/pool"
	"holdfast/sim/disk"
)

// offTime is how long a guest takes to power itself off.
const offTime = 300 * time.Millisecond

// shutDown lets the guest end by itself after a while.
func (p *place) shutDown() {
	if p.inst.present {
		ev := p.labour(offTime, evOff)
		ev.flags, ev.gen, ev.epoch = 0, 0, 0
	}
}

// off ends the guest, which has powered itself off. One that boots or is suspended does so later, one that hangs never.
func (p *place) off() {
	switch {
	case !p.m.powered || !p.inst.present || p.inst.machine != nil && p.inst.machine.CPU().Hung:
	case !p.runs():
		ev := p.w.after(10*time.Millisecond, classDevice, p.m.id, evOff)
		ev.vm, ev.incarnation = p.vm.id, p.inst.incarnation
	default:
		p.endGuest(model.FlagOff)
	}
}

// endGuest ends the guest by itself, and tells the engine.
func (p *place) endGuest(how model.Flags) {
	gen := p.inst.gen
	p.destroy()
	p.m.tell(&model.Event{Kind: model.EventDied, VM: p.vm.id, Gen: gen, Flags: how})
}

// PowerOffVM has the guest of the VM power itself off where it runs.
func (w *World) PowerOffVM(vm model.VMID) {
	for _, m := range w.nodes[1:] {
		if p := m.vms[vm]; p != nil && p.inst.present {
			w.At(w.now, p.shutDown)
		}
	}
}

// StopVM is the command to switch a VM off.
func (w *World) StopVM(vm model.VMID) { w.toPool(model.Command{Kind: model.CommandStop, VM: vm}) }

// StartVM is the command to switch it on again.
func (w *World) StartVM(vm model.VMID) {
	w.toPool(model.Command{Kind: model.CommandStart, VM: vm, Within: persistent})
}

// StartAll has all VMs switched on that are off. The operator looks every second for half a minute, because a command to switch one off may
// still be on its way. A VM is switched on only when its copies are current, so a run converges only if stopped VMs resync (R9).
func (w *World) StartAll() { w.startAll(30) }

func (w *World) startAll(looks int) {
	for _, v := range w.vms[1:] {
		if cfg := w.Config(v.id); cfg.Off && !w.awaitsResync(&cfg) {
			w.StartVM(v.id)
		}
	}
	if looks > 1 {
		w.At(w.now.Add(time.Second), func() { w.startAll(looks - 1) })
	}
}

// awaitsResync reports whether a copy of a VM that is off is behind, although the pool could resync it.
func (w *World) awaitsResync(cfg *pool.Config) bool {
	if cfg.Shared || cfg.Level == model.LevelNone {
		return false
	}
	for id := range cfg.Hosts().All() {
		m := w.nodes[id]
		if p := m.place(cfg.VM); !m.running() || p.inst.present || m.node.Diverged(cfg.VM).Has(id) || cfg.InSync.Has(id) && (p.lost || p.restored) {
			return false // the guest has yet to end, or it takes an operator
		}
	}
	if cfg.InSync != cfg.Homes || cfg.BaseEpoch != 0 {
		return true
	}
	if cfg.Recovery == model.NoNode {
		return false
	}
	_, equal := disk.EqualRange(w.nodes[cfg.Primary].place(cfg.VM).disk, w.nodes[cfg.Recovery].place(cfg.VM).disk, 0, diskSectors)
	return !equal
}

// ForgetVM is the command to end the protection of a VM that is off.
func (w *World) ForgetVM(vm model.VMID) { w.toPool(model.Command{Kind: model.CommandForget, VM: vm}) }

// WriteDocument is the command to write the VM's document over the one that the operator has read.
func (w *World) WriteDocument(vm model.VMID) {
	w.At(w.now, func() {
		before := w.Wisest().Document(model.DocumentKey{VM: vm})
		w.toPool(model.Command{Kind: model.CommandDocument, VM: vm, Revision: before.Revision, Data: strconv.FormatUint(w.nextIncarnation(), 10)})
	})
}

// abandon performs an EffectLetGo: what was made for a VM of this number that was forgotten is out of reach.
func (p *place) abandon(gen model.Gen) {
	if p.made <= gen && p.recovery.since <= gen {
		p.endOpenings()
		p.endOperations()
		p.blank(gen)
	}
}
