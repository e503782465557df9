package vm

import (
	"time"

	"holdfast/engine/mirror"
	"holdfast/engine/model"
	"holdfast/engine/pair"
	"holdfast/engine/planted"
)

// pairing is what the two homes of the VM do together: the session in which they work, and output commit in it.
type pairing struct {
	*common
	disk    *disk
	partner *partner

	primary   *pair.Primary   // while the VM runs here
	secondary *pair.Secondary // what this host holds of the VM's memory

	epoch          model.Epoch // the newest of a primary that an override made void
	session        uint64      // present session, as primary
	incarnation    uint64      // of the other home, that it was opened with
	openAt         model.Time  // no session is opened before
	upgradeAt      model.Time  // no upgrade begins before
	suspendBackoff suspendBackoff
	attachedIn     model.Gen // generation out of which an attach was proposed

	latencyTarget time.Duration // it outlasts the instance

	followed followed // as secondary
	joined   uint64   // as secondary: session in which the copy joined
	applyBy  applyDeadline
}

// followed is the newest session that a replica here followed, in this incarnation.
type followed struct {
	primary     model.NodeID
	incarnation uint64 // of the primary
	session     uint64
}

// serve makes the primary's side of an instance on this host. Epochs start after last.
func (p *pairing) serve(last model.Epoch) {
	p.session, p.attachedIn, p.suspendBackoff = 0, 0, suspendBackoff{}
	p.primary = pair.NewPrimary(p.id, p.Pair, p.cfg.Protection() == model.LevelFT, last)
	p.primary.SetLatencyTarget(p.now(), p.latencyTarget)
}

// serveIdle makes the primary's side of a mirror without a guest. It has no output, and takes no checkpoints.
func (p *pairing) serveIdle() { p.session, p.primary = 0, pair.NewPrimary(p.id, p.Pair, false, 0) }

func (p *pairing) setLatencyTarget(target time.Duration) {
	if p.latencyTarget = target; p.primary != nil {
		p.primary.SetLatencyTarget(p.now(), target)
	}
}

// request takes a guest's disk request. The secondary holds writes and flushes back until their checkpoint, so a guest that
// issues them must not get the long epochs of an idle one.
func (p *pairing) request(io *model.IO) {
	if p.primary == nil || io.Op == model.OpRead {
		return
	}
	if p.primary.Active(p.now()); io.Op == model.OpWrite {
		p.primary.Wrote(p.now(), io.Count)
		p.limitWrites()
	}
}

// limitWrites ends an epoch whose writes are as many as the secondary's disk should get at once.
func (p *pairing) limitWrites() {
	if p.disk.mirror.WantsCheckpoint() {
		p.primary.Full(p.now())
	}
}

// acknowledged takes the secondary's acknowledgement of a checkpoint or barrier.
func (p *pairing) acknowledged(m *model.Message, gen model.Gen) {
	p.primary.Ack(p.now(), m, gen, p.out())
	p.disk.mirror.Acknowledged(p.now(), p.primary.Acked(), p.out())
	p.limitWrites()
}

// end forgets the primary's side with the instance.
func (p *pairing) end() { p.primary, p.session, p.incarnation = nil, 0, 0 }

// suspend forgets the primary's side of an instance of which the log has to say whether it is still the VM's.
func (p *pairing) suspend() {
	if p.primary != nil {
		p.epoch = p.primary.Epoch()
		p.primary.Disconnect(p.out()) // nothing else would end its first copy
	}
	p.primary, p.session = nil, 0
}

// open asks the partner to be, or to become, this VM's second home.
func (p *pairing) open() {
	p.session, p.incarnation = p.node.Session(), p.partner.peer().Incarnation
	p.disk.mirror.Open(p.now(), p.session, p.incarnation, p.out())
}

// begin replicates to the other home from now on. The first copy goes by the link that its messages take.
func (p *pairing) begin(gen model.Gen) {
	p.primary.Begin(p.now(), gen, p.partner.home, p.session, p.out())
	p.chooseLink()
}

// chooseLink completes the newest effect, if that begins a first copy.
func (p *pairing) chooseLink() {
	out := p.out()
	if e := &out.List[len(out.List)-1]; e.Kind == model.EffectPrecopy {
		e.Link = p.node.Link(p.partner.home)
	}
}

// capture ends the epoch if it is time. gone reports whether the guest is to stay suspended, for the other home to go on with.
func (p *pairing) capture(gen model.Gen, gone func() bool) {
	if !p.primary.WantsCapture(p.now()) {
		return
	}
	if p.primary.State() == pair.Baseline {
		// Not before: the partner would hold back what the guest writes during the whole first copy.
		p.disk.mirror.HoldBack(p.primary.Epoch())
	}
	final := p.primary.State() == pair.Holding && !p.cfg.Exposed() && gone()
	if final && p.primary.Unacknowledged() > 0 {
		return // the guest would stand still while the checkpoint before travels too
	}
	p.suspendBackoff.ask(p.now())
	p.disk.mirror.Capturing(p.now(), p.out())
	p.primary.Capture(p.now(), gen, final, p.out())
}

// captured takes what became of a checkpoint, and reports whether it goes out. The guest wrote to its disk until it stood still, so the last
// write of the epoch is known only now.
func (p *pairing) captured(ev *model.Event) bool {
	p.suspendBackoff.answer(p.now(), ev.Flags.Has(model.FlagError))
	if p.primary == nil {
		return false
	}
	upgrading := p.primary.Upgrading()
	p.primary.Paused(ev.Epoch, ev.Duration)
	if !p.primary.Captured(p.now(), ev.Epoch, ev.Count, ev.Flags.Has(model.FlagError)) {
		return false
	}
	if upgrading {
		// Not before: only a checkpoint gets held writes onto the other disk, and the capture might have failed.
		p.disk.mirror.HoldBack(p.primary.Epoch())
	}
	last, durable := p.disk.mirror.Boundary(p.primary.Epoch())
	if planted.On(planted.BoundaryShort) && last > 0 {
		last--
	}
	p.disk.mirror.Shipped(ev.Epoch)
	p.primary.Ship(p.now(), last, durable, p.out())
	if ev.Flags.Has(model.FlagOn) {
		p.primary.AllowOverlap(p.now())
	}
	if p.cfg.Recovery != model.NoNode {
		p.primary.Active(p.now()) // recovery points wait for checkpoints
	}
	return true
}

// attaches notes that the log is being asked to take a copy into the in-sync set.
func (p *pairing) attaches() { p.attachedIn = p.cfg.Gen }

// disconnect ends the session; another one is opened after a pause.
func (p *pairing) disconnect() {
	p.disk.continueAlone()
	p.disk.mirror.Disconnect(p.now(), p.out())
	p.primary.Disconnect(p.out())
	if p.disk.mirror.Local() == mirror.Absent && p.disk.state == open {
		p.disk.close() // opening it again ends the writes that are still on their way to it
	}
	if p.session != 0 {
		p.session = 0
		p.openAt = p.now().Add(p.Timing.RepairEvery)
	}
}

// abandon ends the session, and lets go what waited for it: the log says that the VM runs here alone.
func (p *pairing) abandon() {
	p.disconnect()
	if p.primary.State() != pair.Passing {
		p.primary.Pass(p.out())
	}
}

// rehomed takes over that the VM's second home is another one now: what was done with the
// one before is of no use.
func (p *pairing) rehomed() {
	p.disk.mirror.Rehome(p.now(), p.partner.home, p.out())
	p.primary.Disconnect(p.out())
	p.session, p.incarnation, p.openAt = 0, 0, 0
}

// troubled reports whether the partner of the present session can no longer be relied on.
func (p *pairing) troubled() bool {
	if p.session == 0 {
		return p.cfg.InSync.Has(p.partner.home) && p.cfg.InSync.Has(p.Self)
	}
	if p.primary.Suspended() && p.partner.cannotRun() {
		return true // its word that it cannot take over may have been lost
	}
	peer, m := p.partner.peer(), p.disk.mirror
	return peer.Silent || peer.Incarnation != p.incarnation || m.Refused() || m.RemoteFailed() && !p.reopening() || p.primary.Failed()
}

// established reports whether output commit works in the present session. With the only in-sync copy, a VM can be between sessions.
func (p *pairing) established() bool { return p.session != 0 && p.primary.Session() == p.session }

// reopening reports that a session with the only in-sync copy is being opened.
func (p *pairing) reopening() bool {
	_, opening := p.disk.mirror.Opening(p.now())
	return opening && p.disk.mirror.Remote() == mirror.InSync
}

// event takes what the runner says of checkpoints and output.
func (p *pairing) event(ev *model.Event, gen model.Gen) {
	now, out, failed := p.now(), p.out(), ev.Flags.Has(model.FlagError)
	switch {
	case ev.Kind == model.EventSealed || ev.Kind == model.EventApplied:
		p.landed(ev)
	case p.primary == nil:
	case ev.Kind == model.EventPrecopied:
		p.primary.Precopied(now, ev.ID, failed)
	case ev.Kind == model.EventProgress:
		p.primary.Progress(now, ev.ID, ev.Epoch)
	case ev.Kind == model.EventOutput && ev.Flags.Has(model.FlagUnsure):
		p.primary.BareACKs(now, gen, out)
	case ev.Kind == model.EventOutput:
		p.primary.Output(now, gen, out)
	case ev.Kind == model.EventDirty && ev.Flags.Has(model.FlagOn):
		p.primary.Full(now)
	case ev.Kind == model.EventDirty:
		p.primary.Active(now)
	case ev.Kind == model.EventCost:
		p.primary.SetCost(now, ev.Duration, p.cfg.Recovery == model.NoNode) // recovery points wait for checkpoints
	}
}

// landed takes that a checkpoint is one unit with its disk writes, or that these are on the disk. A copy that refused them is given up:
// the primary need not wait for acknowledgements that cannot come.
func (p *pairing) landed(ev *model.Event) {
	if ev.ID != p.secondary.Session() {
		return // of a session that is over
	}
	if ev.Flags.Has(model.FlagCannotRun) {
		p.secondary.ForbidResume()
	}
	switch {
	case ev.Flags.Has(model.FlagError):
		p.disk.refused()
		return
	case ev.Kind == model.EventApplied:
		p.secondary.Applied(ev.Epoch)
		return
	}
	before := p.secondary.Landed()
	if seq := p.secondary.Sealed(ev.Epoch, p.out()); seq != 0 && p.disk.replica != nil {
		p.disk.replica.Applied(seq, p.out())
	}
	if before {
		p.applyBy = applyDeadline{ev.Epoch, p.now().Add(p.applyPatience())}
	}
	if p.disk.replica != nil {
		p.poll()
	}
}

func (p *pairing) applyPatience() time.Duration { return openPatience * p.disk.space().IOTimeout }

func (p *pairing) extendTimeouts(by time.Duration) {
	p.applyBy.at = p.applyBy.at.Add(by)
	if p.primary != nil {
		p.primary.ExtendTimeout(p.now(), by)
	}
}

// poll seals the checkpoint that waits for disk writes, once the copy has received them.
func (p *pairing) poll() { p.secondary.Poll(p.disk.replica.Received(), p.out()) }

// forget drops what this host holds of the VM's memory, of which the runner has nothing any more. discard has the runner drop it too, with the writes
// that wait for a checkpoint: their numbers are those of a session that is over.
func (p *pairing) forget()  { p.secondary = pair.NewSecondary(p.id) }
func (p *pairing) discard() { p.secondary.Reset(0, p.out()) }

// follow follows a new session of the primary, unless that could cost the
// pool something that this home still holds for it.
func (p *pairing) follow(m *model.Message) {
	out, d, f := p.out(), p.disk, &p.followed
	if m.Gen != p.cfg.Gen || p.cfg.InSync == p.cfg.Homes {
		return // one of both has not caught up; the primary asks again
	}
	if d.replica == nil {
		r := out.Send(model.MsgIntent, m.From, p.id)
		r.Session, r.Flags = m.Session, model.FlagError
		return
	}
	if m.ID != 0 && m.ID != p.node.Incarnation() {
		return // late: it is for an earlier incarnation, and what that took in the session nobody knows
	}
	if m.Session != d.replica.Session() && m.From == f.primary && m.Incarnation == f.incarnation && m.Session <= f.session {
		// That session is over, or the copy that followed it was closed. What comes of it again, and late, could not be
		// told from what is new.
		r := out.Send(model.MsgMirrorAck, m.From, p.id)
		r.Session, r.Flags = m.Session, model.FlagError
		return
	}
	if m.Session != d.replica.Session() {
		if d.replica.Busy() {
			d.close() // opening it again ends what is under way
			return
		}
		p.secondary.Reset(m.Session, out)
	}
	*f = followed{m.From, m.Incarnation, m.Session}
	d.replica.Open(m.From, m.Session, out)
}

// joins reports whether the copy here has joined in a session of which the replica was not told so.
func (p *pairing) joins() bool {
	session := p.disk.replica.Session()
	if p.joined == session || session == 0 {
		return false
	}
	p.joined = session
	return true
}
