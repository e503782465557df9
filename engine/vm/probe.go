package vm

import "holdfast/engine/model"

// probe asks the target of a planned move whether it is there. A move that is not live ends the guest, and a host that has just died is not
// suspected yet. So the guest runs on until the target has answered a probe that was sent for this move.
type probe struct {
	*common
	to       model.NodeID
	number   uint64 // 0: no probe is under way
	resendAt model.Time
	answered bool
	wanted   bool // this round of reconcile still waits for the answer
}

// confirms probes a host, and reports whether it has answered.
func (p *probe) confirms(to model.NodeID) bool {
	if p.number == 0 || p.to != to {
		*p = probe{common: p.common, to: to, number: p.node.Session(), resendAt: p.now()}
	}
	if p.answered {
		return true
	}
	if p.wanted = true; p.now() >= p.resendAt {
		p.resendAt = p.now().Add(p.Pair.Resend)
		p.out().Send(model.MsgProbe, to, p.id).ID = p.number
	}
	p.lookAgain(p.resendAt)
	return false
}

// pending reports whether the last round of reconcile waited for an answer.
func (p *probe) pending() bool { return p.number != 0 }

// lost reports whether it waited for a host that is suspected by now.
func (p *probe) lost() bool { return p.pending() && p.node.Peer(p.to).Silent }

// acknowledged takes an answer.
func (p *probe) acknowledged(m *model.Message) {
	p.answered = p.answered || m.From == p.to && m.ID == p.number
}

// expire begins a round of reconcile. It forgets a probe for which the last round did not wait, so that no later move relies on its answer.
func (p *probe) expire() {
	if !p.wanted {
		p.number = 0
	}
	p.wanted = false
}

// answerProbe tells another host that this one can take the VM, if it can. The first answer waits for the write check.
func (v *VM) answerProbe(m *model.Message) {
	if v.ToolstackFailed {
		return
	}
	if v.cfg.Homes.Has(v.Self) && !v.partner.unable && !v.Unbootable() && v.check.passes(m.ID, m.From) || v.recovery.target != nil {
		v.out().Send(model.MsgProbeAck, m.From, v.id).ID = m.ID
	}
}
