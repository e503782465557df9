package sim

import (
	"slices"

	"holdfast/engine/model"
	"holdfast/engine/pool"
)

// R13: a guest loses its memory only if its host ends it, or if the pool boots the VM elsewhere. The checks below allow each of these
// only for a fault that they can name, so they also hold in runs with other faults.

// grace is what entitles a host to destroy an instance of which the pool has not decided so.
type grace struct {
	stopped bool       // an operator has switched the VM off
	faulty  bool       // the host has reported a fault of its disk
	until   model.Time // on the host's clock, when its time to shut down for a move is over; 0: it was not asked
}

// spares checks what a step of the engine does to guests.
func (o *monitor) spares(m *member, list []model.Effect) {
	for i := range list {
		if e := &list[i]; e.Kind == model.EffectNotify && int(e.Notice.VM) < len(m.vms) && m.vms[e.Notice.VM] != nil {
			o.noticedMove(m.vms[e.Notice.VM], &e.Notice, list[:i])
		}
	}
	for i := range list {
		switch e := &list[i]; e.Kind {
		case model.EffectShutdown:
			o.shuttingDown(m.place(e.VM), e.Flags.Has(model.FlagOn))
		case model.EffectDestroy:
			o.destroying(m.place(e.VM))
		}
	}
}

// destroying checks that the engine does not destroy a guest for a planned move before its shutdown time is over.
func (o *monitor) destroying(p *place) {
	if !p.graceful() || p.inst.machine == nil {
		return
	}
	cfg, g := p.m.node.Pool().VM(p.vm.id), &p.inst.grace
	switch {
	case cfg.Primary != p.m.id || cfg.Gen.Era() != p.inst.gen.Era(): // it has been replaced, or overruled
	case g.stopped || g.faulty || !cfg.InSync.Has(p.m.id) || p.inst.turned != 0 || p.inst.machine.CPU().Hung:
	case g.until == 0:
		o.breaks("R13", p, "the guest of generation %v is destroyed without a shutdown", p.inst.gen)
	case p.m.time() < g.until:
		o.breaks("R13", p, "the guest of generation %v is destroyed %v before its shutdown time is over", p.inst.gen, g.until.Sub(p.m.time()))
	}
}

// shuttingDown checks that a guest which can move live is not shut down for a move.
func (o *monitor) shuttingDown(p *place, forMove bool) {
	g := &p.inst.grace
	if g.stopped = g.stopped || !forMove; g.stopped || g.until != 0 {
		return
	}
	g.until = p.m.time().Add(o.w.opt.Timing.Engine.ShutdownAfter)
	cfg := p.m.node.Pool().VM(p.vm.id)
	ordered := slices.ContainsFunc(o.commands, func(g given) bool {
		return g.command.VM == p.vm.id && (g.command.Move == model.MoveShutdown || g.command.Kind == model.CommandFailBack)
	})
	if p.vm.spec.Moves == model.MoveLive && !ordered && !cfg.Shared {
		o.breaks("R13", p, "the guest of generation %v is shut down for a move that could be live", p.inst.gen)
	}
}

// noticedMove checks that the target of a live migration does not boot a guest whose memory it has. earlier are the step's
// effects before the notice.
func (o *monitor) noticedMove(p *place, n *model.Notice, earlier []model.Effect) {
	switch n.Kind {
	case model.NoticeDiskFault, model.NoticeDiskLost:
		p.inst.grace.faulty = true
	case model.NoticeProposed:
		cfg := p.m.node.Pool().VM(n.VM)
		holds := p.imageAt != 0 && cfg.Secondary == p.m.id && cfg.Gen == n.Gen && cfg.Level != model.LevelFT
		// The checkpoint may be that of a guest which was stopped since.
		anew := cfg.Cause == pool.KindStart ||
			slices.ContainsFunc(o.commands, func(g given) bool { return g.command.VM == n.VM && g.command.Kind == model.CommandStart })
		calledOff := !cfg.InSync.Has(cfg.Primary) &&
			slices.ContainsFunc(earlier, func(e model.Effect) bool { return e.Kind == model.EffectDiscard && e.VM == n.VM })
		if holds && !anew && !calledOff && proposed(n.Detail) == StageStartProposed {
			o.breaks("R13", p, "asks to boot the guest, of which it holds checkpoint %d", p.imageAt)
		}
	}
}
