package vm

import (
	"holdfast/engine/model"
	"holdfast/engine/planted"
	"holdfast/engine/pool"
)

// proposal is the new generation that this host asks the log for.
type proposal struct {
	*common
	change   pool.Change // Kind 0: none
	againAt  model.Time  // when to repeat it
	since    model.Time
	repeated bool      // this round of reconcile still wants it
	won      model.Gen // newest generation out of which this node's own proposal led
}

// quorumPatience is the number of suspicion time-outs after which an undecided proposal is worth a notice.
const quorumPatience = 4

// make asks the log for a new generation out of the present one and repeats that
// until the generation has moved, whoever moved it. Proposing twice is harmless: the log
// compares and swaps.
func (p *proposal) make(change pool.Change) {
	now := p.now()
	p.repeated = true
	change.VM, change.Expect, change.By, change.Incarnation = p.id, p.cfg.Gen, p.Self, p.node.Incarnation()
	if change != p.change {
		p.change, p.since = change, now
		notice := p.notify(model.NoticeProposed, change.Node)
		notice.Gen, notice.Detail = p.cfg.Gen, change.Kind.String()
	} else if now < p.againAt {
		return
	}
	p.node.Propose(&change)
	p.againAt = now.Add(p.Timing.ProposeEvery)
	if planted.On(planted.ProposeOnce) {
		p.againAt = model.Never
	}
	if p.since != model.Never && now.Sub(p.since) >= quorumPatience*p.Timing.SuspectAfter {
		p.since = model.Never // said once
		notice := p.notify(model.NoticeNoQuorum, change.Node)
		notice.Gen = p.cfg.Gen
		notice.Detail = "the pool has no quorum; restore the connection to another member, or, if it is certain that the other host is dead, declare it dead"
	}
}

// hurry has the next Reconcile repeat it, and reports whether there is one.
func (p *proposal) hurry() bool {
	if p.change.Kind == 0 || p.againAt == model.Never {
		return false
	}
	p.againAt = p.now()
	return true
}

// withdraw stops repeating a proposal whose reason is gone. It may still be decided.
func (p *proposal) withdraw() { p.change, p.againAt = pool.Change{}, model.Never }

// settle stops repeating a proposal that this round of reconcile did not repeat.
func (p *proposal) settle() {
	if !p.repeated && p.change.Kind != 0 {
		p.withdraw()
	}
	p.repeated = false
}

// decided takes that the present configuration is a new one.
func (p *proposal) decided() {
	if p.mine() {
		p.won = p.cfg.Gen - 1
	}
	if p.change.Kind != 0 && p.change.Expect < p.cfg.Gen {
		p.withdraw()
	}
}
