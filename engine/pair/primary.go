package pair

import (
	"time"

	"holdfast/engine/model"
	"holdfast/engine/planted"
)

// Timing holds the pair's time-outs. Except for Lease, they decide only when somebody proposes
// something or sends it again, never what is safe (R8).
type Timing struct {
	// Epoch is the least time from the end of one capture to the beginning of the next, which counts while output waits. Longer
	// epochs cost less and delay output more. 1 ms to 1 s. After a pause of more than twice that length it is half of the pause.
	Epoch time.Duration
	// EpochMax is that time while no output waits, at least Epoch. Then nobody outside has to wait, so a guest that
	// computes or idles is stopped less often. Up to 10 s. The longer it is, the more work is done again after a
	// failover.
	EpochMax time.Duration
	// DirtyPages is the number of changed pages that an epoch should not exceed. At the rate of the epoch before, the
	// epoch ends earlier than EpochMax, but not before Epoch. So it bounds what a checkpoint costs at once. 0: no
	// bound.
	DirtyPages uint32
	// Resend is the least time after which the primary sends an unacknowledged checkpoint or barrier again. While no
	// acknowledgement tells how long one takes, the time doubles with every repetition. Later the primary waits for
	// twice the usual time. So it does not flood a slow link, and tries a lossy one often.
	Resend time.Duration
	// AckTimeout is the silence after which the secondary counts as failed: neither an acknowledgement came, nor did more of
	// the checkpoint get through, nor did its disk make progress. How long a checkpoint takes as a whole does not matter.
	AckTimeout time.Duration
	// EpochIdle takes the place of EpochMax for a guest that sends nothing, writes nothing and changes few pages (IdlePages). A broken
	// stream may go unnoticed for that long, and a failover sets the guest back by up to that time. 0: EpochMax.
	EpochIdle time.Duration
	// Overlap allows a capture while the checkpoint before it is unacknowledged, if the runner and the secondary support that.
	// Output then waits less on a slow link or disk, and a VM may need memory for two checkpoints.
	Overlap bool
	// EpochStretch is the length up to which an epoch without output outlasts EpochMax and DirtyPages if its checkpoint is expensive,
	// so that the guest loses about 6 % of its time. It has the drawbacks of EpochIdle. 0: those two always hold.
	EpochStretch time.Duration
	// Lease is the longest output lease that this host takes part in, up to MaxLease; see model.EventOutputLease. A node cannot know
	// what its earlier incarnation has granted, so it boots no VM for LeaseWait(Lease) after its start. 0: there are no leases.
	Lease time.Duration
}

// State is the primary's side of the pair.
type State uint8

// The primary's states, as drawn in the package comment.
const (
	Passing State = iota
	Baseline
	Holding
)

// Primary is the primary's side for one VM. The zero value is not usable; see NewPrimary.
type Primary struct {
	vm          model.VMID
	timing      Timing
	checkpoints bool

	state   State
	partner model.NodeID
	session uint64

	epoch     model.Epoch // the running epoch; output of now belongs to it
	base      model.Epoch // first epoch that was held
	capturing model.Epoch // the capture under way in the runner; 0: none. It may be of a pair that was given up
	final     bool        // the guest stays suspended after this capture
	copying   bool        // the first copy is on its way, while the guest runs
	copiedAt  model.Time  // when more of it got through last

	upgrade       upgrade
	upgradeFailed bool // the next Wake cancels it
	stopAndCopy   bool // its full checkpoint is also the final one

	holds bool // the plug holds output
	marks int  // marks in it that were not released

	wantedLease time.Duration // what a barrier asks for
	leased      bool          // the runner may have a lease

	sent    model.Message // the oldest unacknowledged checkpoint or barrier; Kind 0: none
	next    model.Message // the checkpoint after it, if epochs overlap; Kind 0: none
	overlap bool          // a capture may begin before the newest checkpoint is acknowledged

	sentAt   model.Time // since when sent is on its way with nothing ahead of it
	heardAt  model.Time // when more of it got through last
	resendAt model.Time
	interval time.Duration // until the next repetition
	usual    time.Duration // smoothed time from sending to acknowledgement; 0: not known
	acked    model.Epoch

	schedule  schedule
	captureAt model.Time // when the running epoch should end
	lostAt    model.Time // when the capture under way is taken for lost
	wokenAt   model.Time // the last Wake
	waiting   bool       // output waits that no barrier or checkpoint covers
	failed    bool
}

// NewPrimary returns the primary's side of a VM in state Passing. With
// checkpoints the proof is a checkpoint (ft), without it a barrier. Epochs start
// after last, the newest epoch that this VM is known to have had. The plug holds, without a mark, until Pass.
func NewPrimary(vm model.VMID, timing Timing, checkpoints bool, last model.Epoch) *Primary {
	return &Primary{
		vm: vm, timing: timing, checkpoints: checkpoints, holds: true,
		epoch: last + 1, acked: last, captureAt: model.Never, resendAt: model.Never,
	}
}

// State returns the primary's state.
func (p *Primary) State() State { return p.state }

// Epoch returns the running epoch.
func (p *Primary) Epoch() model.Epoch { return p.epoch }

// Session returns the mirror session that the pair belongs to, or 0 before the first.
func (p *Primary) Session() uint64 { return p.session }

// Acked returns the newest epoch that the secondary acknowledged.
func (p *Primary) Acked() model.Epoch { return p.acked }

// Failed reports that the secondary refused or did not acknowledge in time.
func (p *Primary) Failed() bool { return p.failed }

// Suspended reports that the guest was left suspended for a hand-over.
func (p *Primary) Suspended() bool { return p.final }

// Base returns the first epoch that is safe to promote, and whether it has been acknowledged. Only then may the
// secondary be proposed to the log.
func (p *Primary) Base() (base model.Epoch, ready bool) {
	return p.base, p.state == Holding && !p.failed && p.acked >= p.base
}

// Begin starts to replicate to partner in the given mirror session. Output keeps
// flowing until the first checkpoint is acknowledged; barriers hold at once.
func (p *Primary) Begin(now model.Time, gen model.Gen, partner model.NodeID, session uint64, out *model.Effects) {
	p.drop(out)
	p.partner, p.session = partner, session
	if p.checkpoints {
		p.state, p.copying, p.copiedAt = Baseline, true, now
		p.precopy(gen, out)
		return
	}
	p.hold(out)
	p.waiting = true // the first barrier proves that the partner answers
	p.barrier(now, gen, out)
}

// Pass lets all output go from now on. Only the log's word that this host
// holds the VM's only copy allows it (R1b).
func (p *Primary) Pass(out *model.Effects) {
	p.drop(out)
	p.state, p.final, p.holds, p.marks = Passing, false, false, 0
	out.Add(model.EffectPass, p.vm)
}

// Prove chooses what the next pair proves its copies by: checkpoints, or barriers. It counts in
// state Passing only.
func (p *Primary) Prove(checkpoints bool) {
	if p.state == Passing {
		p.checkpoints = checkpoints
	}
}

// Disconnect gives the present session up without letting anything go. Begin continues
// in another one.
func (p *Primary) Disconnect(out *model.Effects) {
	p.drop(out)
	p.session = 0
}

// Continue takes over the state of a pair that the log confirmed under a newer generation:
// nothing changes but the number that messages carry.
func (p *Primary) Continue(gen model.Gen) {
	if p.sent.Kind != 0 {
		p.sent.Gen = gen
	}
	if p.next.Kind != 0 {
		p.next.Gen = gen
	}
}

// drop forgets what is under way with the present peer.
func (p *Primary) drop(out *model.Effects) {
	p.endLease(out)
	if p.copying || p.Upgrading() || p.stopAndCopy {
		out.Add(model.EffectPrecopy, p.vm).Session = p.session
	}
	if p.stopAndCopy {
		p.stopAndCopy, p.checkpoints, p.final = false, false, false
	}
	p.waiting, p.failed, p.copying = false, false, false
	p.upgrade, p.upgradeFailed = noUpgrade, false
	p.sent, p.next, p.overlap = model.Message{}, model.Message{}, false
	p.captureAt, p.resendAt = model.Never, model.Never
}

func (p *Primary) hold(out *model.Effects) {
	p.state, p.base = Holding, p.epoch
	if !p.holds { // to a plug that holds it would be one more mark
		p.holds = true
		out.Add(model.EffectHold, p.vm)
	}
}

// capturePatience is how many times AckTimeout a capture, and the first copy, may be silent. A capture that was not
// answered by then is taken for lost: a runner that has it after all puts the next one behind it.
const capturePatience = 10

// barrier begins a round if output waits and none is under way.
func (p *Primary) barrier(now model.Time, gen model.Gen, out *model.Effects) {
	if p.checkpoints || !p.waiting || p.sent.Kind != 0 || p.failed || p.session == 0 {
		return
	}
	if p.upgrade == upgradeCopied && p.capturing == 0 {
		return // it is the turn of the full checkpoint
	}
	// The plug remembers one mark. One of an earlier session that was not released serves again; what came after it goes next.
	p.waiting = p.marks > 0
	if p.marks == 0 {
		p.marks = 1
		out.Add(model.EffectMark, p.vm).Epoch = p.epoch
	}
	p.sent = model.Message{Kind: model.MsgBarrier, To: p.partner, VM: p.vm, Gen: gen, Epoch: p.epoch, Session: p.session}
	p.sent.Count = microseconds(p.wantedLease)
	p.epoch++
	p.await(now)
	p.transmit(now, out)
	if planted.On(planted.BarrierIgnored) {
		out.Add(model.EffectRelease, p.vm).Epoch = p.sent.Epoch
	}
}

// Ack takes the secondary's acknowledgement m and lets the output that it covers go.
func (p *Primary) Ack(now model.Time, m *model.Message, gen model.Gen, out *model.Effects) {
	first, second := p.shipped(&p.sent) && m.Epoch == p.sent.Epoch, p.shipped(&p.next) && m.Epoch == p.next.Epoch
	if m.From != p.partner || m.Session != p.session || !first && !second {
		return
	}
	p.observe(now.Sub(p.sentAt))
	p.commit(gen, out)
	if second || planted.On(planted.ReleaseBothEpochs) && p.shipped(&p.sent) {
		p.commit(gen, out)
	}
	if p.resendAt = model.Never; p.shipped(&p.sent) {
		p.await(now)
	}
	switch p.state {
	case Baseline:
		p.hold(out)
		p.captureAt = now
	case Holding:
		if p.checkpoints {
			p.reschedule(now)
		} else {
			p.takeGrant(m, out)
		}
		p.barrier(now, gen, out)
	}
}

// commit takes the oldest unacknowledged message as acknowledged. That releases every mark but the one of the checkpoint behind it, so
// also those that an earlier session has left.
func (p *Primary) commit(gen model.Gen, out *model.Effects) {
	p.acked = p.sent.Epoch
	p.sent, p.next.Kind = p.next, 0
	for ; p.marks > p.Unacknowledged(); p.marks-- {
		e := out.Add(model.EffectRelease, p.vm)
		e.Gen, e.Epoch = gen, p.acked
	}
}

// await starts the time-outs of the oldest unacknowledged message.
func (p *Primary) await(now model.Time) {
	p.sentAt, p.heardAt, p.interval = now, now, max(p.timing.Resend, 2*p.usual)
	p.resendAt = now.Add(p.interval)
}

// ExtendTimeout takes some time off the secondary's silence, because it could not answer then.
func (p *Primary) ExtendTimeout(now model.Time, by time.Duration) {
	p.heardAt = min(p.heardAt.Add(by), now)
}

// DiskProgress tells that the secondary's disk, for which a checkpoint may be waiting, was at work at some time. A barrier needs no disk.
func (p *Primary) DiskProgress(at model.Time) {
	if p.sent.Kind == model.MsgCheckpoint {
		p.heardAt = max(p.heardAt, at)
	}
}

// observe learns how long an acknowledgement takes.
func (p *Primary) observe(took time.Duration) {
	if p.usual == 0 {
		p.usual = took
		return
	}
	p.usual += (took - p.usual) / 8
}

// Refused takes the secondary's refusal m.
func (p *Primary) Refused(m *model.Message) {
	if p.state != Passing && m.From == p.partner && m.Session == p.session {
		p.failed = true
	}
}

// Wake does what is due: repeat what was not acknowledged, or give the secondary up, or a capture.
func (p *Primary) Wake(now model.Time, gen model.Gen, out *model.Effects) {
	p.wokenAt = now
	if p.capturing != 0 && now >= p.lostAt {
		if p.staging() {
			p.captureFailed()
		}
		p.capturing = 0
	}
	if p.upgradeFailed || p.upgrade == upgradeCopies && now >= p.copyLostAt() {
		p.CancelUpgrade(now, gen, out)
	}
	if p.failed || p.staging() && p.next.Kind == 0 {
		return
	}
	if p.copying {
		p.failed = now >= p.copyLostAt()
		return
	}
	if p.sent.Kind == 0 {
		p.barrier(now, gen, out)
		return
	}
	if now >= p.heardAt.Add(p.timing.AckTimeout) {
		p.failed = true
		return
	}
	if now >= p.resendAt {
		p.transmit(now, out)
	}
}

// NextWake returns the next instant at which Wake or WantsCapture has something to do. A capture
// that was due at the last Wake is not announced again: its owner may have reason to wait with it.
func (p *Primary) NextWake() model.Time {
	if p.failed || p.state == Passing {
		return model.Never
	}
	if !p.checkpoints {
		return p.nextBarrierWake()
	}
	at := model.Never
	if p.shipped(&p.sent) {
		at = min(p.resendAt, p.heardAt.Add(p.timing.AckTimeout))
	}
	if p.copying {
		at = p.copyLostAt()
	}
	switch {
	case p.capturing != 0:
		return min(at, p.lostAt)
	case p.copying || p.final || !p.hasRoom() || p.captureAt <= p.wokenAt:
		return at
	}
	return min(at, p.captureAt)
}

// nextBarrierWake is NextWake of a pair with barriers. They go on beside the first copy of an upgrade, and beside a capture that was given up.
func (p *Primary) nextBarrierWake() model.Time {
	if p.upgradeFailed {
		return p.wokenAt
	}
	at := model.Never
	if p.upgrade == upgradeCopies {
		at = p.copyLostAt()
	}
	if p.capturing != 0 {
		at = min(at, p.lostAt)
	}
	if p.sent.Kind == model.MsgBarrier {
		at = min(at, p.resendAt, p.heardAt.Add(p.timing.AckTimeout))
	}
	return at
}
