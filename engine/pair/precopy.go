package pair

import "holdfast/engine/model"

// precopy has the first copy made.
func (p *Primary) precopy(gen model.Gen, out *model.Effects) {
	e := out.Add(model.EffectPrecopy, p.vm)
	e.Gen, e.Node, e.Session, e.Flags = gen, p.partner, p.session, model.FlagOn
}

// copyLostAt returns when the first copy has been silent for too long.
func (p *Primary) copyLostAt() model.Time {
	return p.copiedAt.Add(capturePatience * p.timing.AckTimeout)
}

// Precopied tells that the first copy of session is made but for a small rest, or that it failed. The guest
// can be stopped for that rest.
func (p *Primary) Precopied(now model.Time, session uint64, failed bool) {
	switch {
	case session != p.session: // of a session that was given up
	case p.upgrade == upgradeCopies && failed:
		p.upgradeFailed = true
	case p.upgrade == upgradeCopies:
		p.upgrade, p.captureAt = upgradeCopied, now
	case p.copying:
		p.copying = false
		if p.failed = failed; !failed {
			p.captureAt = now
		}
	}
}

// Progress tells that more of the checkpoint epoch, or with epoch 0 of the first copy, got through to the secondary in
// session. What makes progress is neither given up nor sent again, however long it takes. Two unacknowledged checkpoints share one
// stream, so the progress of either counts for both.
func (p *Primary) Progress(now model.Time, session uint64, epoch model.Epoch) {
	switch {
	case session != p.session:
	case epoch == 0:
		p.copiedAt = now // of the first copy; when that is done, it counts for nothing
	case p.sent.Kind != 0 && p.sent.Epoch <= epoch && epoch <= p.newest().Epoch:
		if p.staging() {
			p.lostAt = now.Add(capturePatience * p.timing.AckTimeout)
		}
		if p.shipped(&p.sent) {
			p.heardAt, p.resendAt = now, now.Add(p.interval)
		}
	}
}
