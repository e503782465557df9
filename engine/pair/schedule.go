package pair

import (
	"time"

	"holdfast/engine/model"
)

const (
	// leastWork divides the last pause. The guest runs for that long before the next one, even if output waits: else one that takes
	// long to suspend would get nothing done.
	leastWork = 2
	// idleAfter is the number of checkpoints without activity after which a guest counts as idle. The first one releases a packet
	// that a mark has overtaken. With the second one the secondary drops the mirrored packets of the last activity.
	idleAfter = 2
	// idleShare divides Timing.DirtyPages for an idle guest, whose next output has to wait until those pages are sent.
	idleShare = 4
	// silentCosts is how many times its cost an epoch lasts if nobody waits for it.
	silentCosts = 16
	// stretchSectors, 64 MiB, is the most that a guest may write in an epoch that outlasts Timing.EpochMax. The secondary has to buffer
	// those writes, and may have to journal them all within Timing.AckTimeout.
	stretchSectors = 64 << 20 / 512
	// Bare ACKs wait for as long as a checkpoint costs, and at least for ackDelay, which is about what TCP's own delayed ACKs take. The
	// reply that usually follows takes them along. Much longer, and the client would retransmit and slow down.
	ackDelay = 40 * time.Millisecond
)

// schedule decides when an epoch ends. It affects only latency and cost: output commit is safe with any schedule.
//
//	asked     resumed   staged    acknowledged
//	  ├─ pause ─┼─ encode ─┼─ send ─┤
//	            ├─ Epoch, or half the pause ─►|     the earliest end
//	            ├─ EpochMax or EpochIdle, less if many pages change, more if it is expensive ─►|   the latest end
type schedule struct {
	target time.Duration // the VM's latency target; 0: automatic

	// Of the last checkpoint.
	askedAt model.Time    // when the guest was asked to suspend
	pause   time.Duration // how long it did not run from then on
	staging time.Duration // how long it took from then on until the checkpoint could be sent
	perPage time.Duration // the length of its epoch, divided by its pages; negative: that sets no bound
	output  bool          // some waited for it, so its mark may have overtaken a packet that nobody will report again

	// Of the running epoch.
	beganAt  model.Time
	outputAt model.Time // since when output waits, if some does
	full     bool       // its checkpoint is about to outgrow the runner's memory
	quiet    int        // checkpoints since the guest's last activity, up to idleAfter+1
	acks     bool       // bare ACKs wait, at the latest until acksAt
	acksAt   model.Time
	cost     time.Duration // what the guest loses to it; 0: not known, or negligible
	stretch  time.Duration // how long it may last for that reason
	written  uint64        // sectors
}

// asked notes that the running epoch ends, and whether output waits.
func (s *schedule) asked(now model.Time, output bool) {
	s.askedAt, s.pause, s.full, s.output = now, 0, false, output || s.acks
	s.acks, s.cost, s.stretch, s.written = false, 0, 0, 0
	s.quiet = min(s.quiet+1, idleAfter+1) // the first of them covers the activity itself
}

// staged learns what the checkpoint cost. pages is 0 if they say nothing about the rate at which the guest changes its memory.
func (s *schedule) staged(now model.Time, pages uint32) {
	s.staging = now.Sub(s.askedAt)
	if s.pause <= 0 || s.pause > s.staging {
		s.pause = s.staging
	}
	resumedAt := s.askedAt.Add(s.pause)
	length := resumedAt.Sub(s.beganAt)
	s.beganAt, s.perPage = resumedAt, -1
	if pages > 0 && length > 0 {
		s.perPage = length / time.Duration(pages)
	}
}

// end returns when the running epoch should end. ack is the usual time from sending a checkpoint to its acknowledgement.
func (s *schedule) end(t *Timing, output bool, ack time.Duration) model.Time {
	earliest := s.beganAt.Add(max(t.Epoch, s.pause/leastWork))
	latest := s.beganAt.Add(s.longest(t))
	switch {
	case s.full:
		return earliest
	case !output && s.acks:
		return max(earliest, min(latest, s.acksAt))
	case !output:
		return max(earliest, latest)
	}
	if s.target == 0 {
		return earliest
	}
	return max(earliest, min(latest, max(s.outputAt, s.beganAt).Add(s.target-s.staging-ack)))
}

// overlappedEnd is end while the checkpoint before is unacknowledged, and its acknowledgement is expected at ackAt.
func (s *schedule) overlappedEnd(t *Timing, output bool, ack time.Duration, ackAt model.Time) model.Time {
	if !output && !s.full {
		return model.Never // nobody would gain from the extra pause
	}
	// Where the pause dominates, the guest does most of its work while a checkpoint travels. An overlap must leave it half of the time.
	fair := s.beganAt.Add(s.pause)
	// A checkpoint that is ready before the link is free would only wait, and miss the output that comes meanwhile.
	inTime := ackAt.Add(-s.pause)
	return max(s.end(t, output, ack), fair, inTime)
}

// longest returns how long the running epoch may be if nobody waits for it.
func (s *schedule) longest(t *Timing) time.Duration {
	within := func(limit time.Duration, pages uint32) time.Duration {
		if t.DirtyPages == 0 || s.perPage < 0 {
			return limit
		}
		return min(limit, s.perPage*time.Duration(pages))
	}
	longest := within(t.EpochMax, t.DirtyPages)
	if s.quiet > idleAfter {
		longest = max(longest, within(t.EpochIdle, t.IdlePages()))
	}
	if s.output || s.written > stretchSectors {
		return max(longest, min(s.stretch, t.EpochMax))
	}
	return max(longest, s.stretch)
}

// IdlePages returns the number of changed pages up to which a guest counts as idle, or 0 if there is no such bound.
func (t Timing) IdlePages() uint32 {
	if t.EpochIdle == 0 {
		return 0
	}
	return t.DirtyPages / idleShare
}

// SetLatencyTarget lets output wait for up to target, from the guest to its release, so that fewer checkpoints are needed. Epochs never
// get shorter than their cost allows, so 0, or any target that cannot be met, asks for the lowest latency.
func (p *Primary) SetLatencyTarget(now model.Time, target time.Duration) {
	p.schedule.target = target
	if p.waiting {
		p.advance(now)
	}
}

// SetCost tells how much running time the guest loses to the running epoch and its checkpoint. Unless beyondMax is set, the epoch still
// ends within Timing.EpochMax.
func (p *Primary) SetCost(now model.Time, cost time.Duration, beyondMax bool) {
	s := &p.schedule
	if s.cost, s.stretch = cost, min(silentCosts*cost, p.timing.EpochStretch); !beyondMax {
		s.stretch = min(s.stretch, p.timing.EpochMax)
	}
	if p.checkpoints && p.state == Holding && p.captureAt > now { // a capture that is due stays so
		p.reschedule(now)
	}
}

// BareACKs is Output for TCP segments that only acknowledge data. They rarely get a checkpoint of their own.
func (p *Primary) BareACKs(now model.Time, gen model.Gen, out *model.Effects) {
	if !p.checkpoints || p.state != Holding {
		p.Output(now, gen, out)
		return
	}
	if s := &p.schedule; !s.acks {
		delay := min(max(ackDelay, s.cost, s.target-s.staging-p.usual), p.timing.EpochMax)
		s.acks, s.acksAt, s.quiet = true, now.Add(delay), 0
		p.advance(now)
	}
}

// Paused tells for how long the guest was suspended for the checkpoint of epoch. It precedes Captured. Without it all the time from
// Capture to Captured counts as the pause.
func (p *Primary) Paused(epoch model.Epoch, pause time.Duration) {
	if epoch == p.capturing {
		p.schedule.pause = pause
	}
}

// Active tells that the guest is not idle, although no output may wait: it writes to its disk, or changes much of its memory.
func (p *Primary) Active(now model.Time) {
	idle := p.schedule.quiet > idleAfter
	if p.schedule.quiet = 0; idle && p.timing.EpochIdle != 0 {
		p.advance(now)
	}
}

// Wrote tells that the guest writes so many sectors to its disk.
func (p *Primary) Wrote(now model.Time, sectors uint32) {
	s := &p.schedule
	if s.written += uint64(sectors); s.written > stretchSectors && s.stretch > p.timing.EpochMax {
		p.advance(now)
	}
}

// Full tells that the running epoch has changed so much memory that it should end as soon as its cost allows.
func (p *Primary) Full(now model.Time) {
	p.schedule.full, p.schedule.quiet = true, 0
	p.advance(now)
}

// advance is reschedule for what can only make an epoch shorter. So it does not undo a HandOver.
func (p *Primary) advance(now model.Time) {
	if before := p.captureAt; p.checkpoints && p.state == Holding {
		p.reschedule(now)
		p.captureAt = min(p.captureAt, max(before, now))
	}
}

// reschedule decides when the running epoch ends, if a checkpoint could be sent then.
func (p *Primary) reschedule(now model.Time) {
	switch {
	case !p.hasRoom() || p.final || p.failed || p.session == 0: // Ack comes back to it, or nobody is there
	case p.sent.Kind != 0:
		p.captureAt = max(now, p.schedule.overlappedEnd(&p.timing, p.waiting, p.usual, p.sentAt.Add(p.usual)))
	default:
		p.captureAt = max(now, p.schedule.end(&p.timing, p.waiting, p.usual))
	}
}
