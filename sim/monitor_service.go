package sim

import (
	"slices"

	"holdfast/engine/model"
	"holdfast/engine/pool"
)

// service is what a member knows to be out of service (R9). Whether faults are counted, and when that takes a component out, scripts say: it
// depends on who hears whom, and on clocks.
type service struct {
	incarnation uint64       // of the member's daemon
	barred      []model.VMID // VMs whose copy here is out of service, and not the only one in sync
	stopped     []model.VMID // VMs that are out of service
}

// learns takes down what a member has newly learnt to be out of service.
func (o *monitor) learns(m *member, state *pool.State) {
	k := &o.service[m.id]
	k.incarnation, k.barred, k.stopped = m.incarnation, k.barred[:0], k.stopped[:0]
	for _, p := range state.Parts() {
		switch {
		case !p.Retired:
		case p.Component == model.ComponentVM:
			k.stopped = append(k.stopped, p.VM)
		case p.Component == model.ComponentDisk && p.Node == m.id && sparable(state, m.id, p.VM):
			k.barred = append(k.barred, p.VM)
		}
	}
}

// sparable reports whether the VM can do without the copy on a host: it is not the only one in sync.
func sparable(state *pool.State, node model.NodeID, vm model.VMID) bool {
	cfg := state.VM(vm)
	return cfg.Gen != 0 && !cfg.Shared && cfg.InSync != model.Nodes(node)
}

// stepped looks at what a member's daemon is about to do after an event.
func (o *monitor) stepped(m *member, list []model.Effect) {
	for i := range list {
		if e := &list[i]; e.Kind == model.EffectNotify && int(e.VM) < len(o.vms) {
			o.said(m, &e.Notice)
		}
	}
	if k := &o.service[m.id]; k.incarnation == m.incarnation && len(k.barred)+len(k.stopped) > 0 {
		o.uses(m, k, list)
	}
}

// said takes down what a member says of proposals, and of guests that hang.
func (o *monitor) said(m *member, n *model.Notice) {
	switch n.Kind {
	case model.NoticeProposed:
		v := &o.vms[n.VM]
		v.asked = append(v.asked, proposal{by: m.id, what: n.Detail, expect: n.Gen})
		o.proposing(m, n)
	case model.NoticeHung:
		o.accused(m, n.VM)
	}
}

// accused checks that a guest which is said to hang does, or did a moment ago (R10): it costs the VM a boot.
func (o *monitor) accused(m *member, vm model.VMID) {
	inst, moment := &m.vms[vm].inst, 3*probeTime
	lately := o.w.now.Sub(inst.turned) < moment || inst.machine != nil && inst.machine.CPU().Hung
	if inst.machine != nil && !lately && m.steady(o.w.now.Add(-moment)) {
		o.w.violation("R10", vm, m.name+" says that the guest of "+o.w.vms[vm].spec.Name+" hangs, which does not")
	}
}

// disturb notes that something changed how a member runs or what its clock shows.
func (m *member) disturb() { m.disturbed = m.w.now }

// steady reports whether a member has run undisturbed, by a clock that is right, since before t.
func (m *member) steady(t model.Time) bool {
	return m.running() && m.disturbed < t && m.slow == 1 && m.clock.drift == 0 && !m.clock.stopped
}

// uses checks what a member uses that knows of something out of service. What it learns in this very step may come after it began to use
// it, so it has to have known before.
func (o *monitor) uses(m *member, k *service, list []model.Effect) {
	state := m.node.Pool()
	guest := func(vm model.VMID) bool {
		return slices.Contains(k.stopped, vm) && state.Retired(pool.Part{Component: model.ComponentVM, VM: vm})
	}
	for i := range list {
		e, what := &list[i], ""
		switch {
		case e.Kind == model.EffectOpen:
			of := pool.Part{Component: model.ComponentDisk, Node: m.id, VM: e.VM}
			if slices.Contains(k.barred, e.VM) && state.Retired(of) && sparable(state, m.id, e.VM) {
				what = "opens the copy"
			}
		case e.Kind == model.EffectStart || e.Kind == model.EffectActivate:
			ordered := o.vms[e.VM].forced == m.id || o.w.vms[e.VM].recovery != model.NoNode || o.w.vms[e.VM].spec.Covered // perhaps
			if guest(e.VM) && !ordered {
				what = "runs the guest"
			}
		case e.Kind == model.EffectSend && e.Message.Kind == model.MsgReport:
			// The other home may not have heard of it, and would go on with the VM.
			if guest(e.VM) && state.VM(e.VM).Primary == m.id && !e.Message.Flags.Has(model.FlagInstance) {
				what = "says that nothing runs the guest"
			}
		}
		if what != "" {
			o.w.violation("R9", e.VM, m.name+" "+what+" of "+o.w.vms[e.VM].spec.Name+", which is out of service")
		}
	}
}
