package backend

import (
	"slices"
	"sync/atomic"
	"time"

	"holdfast/engine/model"
	"holdfast/faults"
	"holdfast/scenarios"
	"holdfast/scenarios/script"
	"holdfast/sim"
	"holdfast/xen/api"
)

// vm is one VM of the script, with what the pool's goroutine has seen of it.
type vm struct {
	sim.VM
	id     model.VMID  // in the script
	adding atomic.Bool // an operator is protecting it

	wiped    map[*member]bool // a fault took what the host had of its memory
	perished bool             // from every host that had to have it
	losses   []sim.MemoryLoss

	points           *points       // nil: it never has a recovery copy
	recoveryAnswered chan struct{} // closed when the newest order to add or remove the copy has its answer; may be nil
	recoveryRemoved  bool
	recoveryAge      time.Duration // the highest, until the faults ended

	open        map[*member]sim.Span
	spans       []sim.Span
	checkpoints checkpoints
}

// checkpoints says how a guest was suspended for them.
type checkpoints struct {
	count        int64
	sum, longest time.Duration
	began        model.Time // 0: it is not suspended
}

// stages has the simulator's name of each of the daemon's stages.
var stages = func() map[api.Stage]sim.Stage {
	byName := map[api.Stage]sim.Stage{}
	for _, s := range script.Stages() {
		byName[api.Stage(s.String())] = scenarios.StageOf(s)
	}
	return byName
}()

// immovable reports whether the script has a guest boot when it is moved below level ft. It may be called from any goroutine.
func (p *pool) immovable(name string) bool {
	return !slices.ContainsFunc(p.script.VMs, func(v script.VM) bool { return v.Name == name && v.Moves == faults.MoveLive })
}

// reached is called while a member waits at a stage.
func (p *pool) reached(v *vm, stage api.Stage, m *member) {
	switch c := &v.checkpoints; stage {
	case api.StageSealed:
		v.wiped[m] = false
	case api.StageStarted, api.StagePromoted:
		v.wiped[m], v.perished, c.began = false, false, 0
	case api.StageCapturing:
		c.began = p.Now()
	case api.StageEpochStarted:
		if d := p.Now().Sub(c.began); c.began != 0 {
			*c = checkpoints{count: c.count + 1, sum: c.sum + d, longest: max(c.longest, d)}
		}
	}
	switch {
	case v.points == nil:
	case stage == api.StagePointApplied:
		p.applied(v, m)
	case stage == api.StagePromoted && p.Config(v.id).Primary == m.id: // only now the copy has all of the checkpoint
		p.launched(v, m)
	}
	if p.onStage != nil && stages[stage] != 0 {
		p.onStage(v.id, stages[stage], m.id)
	}
}

// wipe notes that a fault took what a host had of a VM's memory. What a daemon throws away by itself is no excuse for a loss.
func (p *pool) wipe(v *vm, m *member) {
	v.wiped[m] = true
	wiped := func(id model.NodeID) bool { return id != model.NoNode && v.wiped[p.members[id-1]] }
	c := p.Config(v.id)
	v.perished = v.perished || wiped(c.Primary) && (c.Exposed() || wiped(c.Secondary))
}

// lostMemory notes that an ft VM, by the pool's number, is booted from its disk.
func (p *pool) lostMemory(id model.VMID) {
	if v := p.vmNamed(p.observer.name(id)); v != nil {
		v.losses = append(v.losses, sim.MemoryLoss{At: p.Now(), Alone: v.perished})
	}
}

// sample notes which hosts have an instance of the VM.
func (v *vm) sample(members []*member, now model.Time) {
	for _, m := range members {
		state := sim.Suspended
		switch g := m.machine.Guest(v.Name); {
		case !g.Exists:
			state = sim.NoInstance
		case m.frozen:
			state = sim.FrozenHost
		case g.Serving || v.checkpoints.began != 0 && v.open[m].State == sim.Running:
			state = sim.Running
		case g.Running:
			state = sim.Booting
		}
		if state != v.open[m].State {
			v.endSpan(m, now)
			v.open[m] = sim.Span{Host: m.id, State: state, From: now}
		}
	}
}

func (v *vm) endSpan(m *member, now model.Time) {
	if s := v.open[m]; s.State != sim.NoInstance {
		s.To = now
		v.spans = append(v.spans, s)
	}
}
