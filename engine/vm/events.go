package vm

import (
	"time"

	"holdfast/engine/mirror"
	"holdfast/engine/model"
	"holdfast/engine/pair"
)

// Event takes what happened to the VM on this host. What the guest writes, and what becomes of it, is the matter of one
// part. Event reports whether anything changed that the VM has to decide about.
func (v *VM) Event(ev *model.Event) (changed bool) {
	gen := v.instance.gen
	switch ev.Kind {
	case model.EventRequest:
		v.request(&ev.IO, ev.Flags)
	case model.EventDisk:
		v.diskDone(ev)
	case model.EventIntent:
		v.disk.recorded(ev)
		v.follow()
	case model.EventDiskProgress:
		v.diskProgress(ev)
	case model.EventCaptured:
		if v.pairing.captured(ev) {
			v.shipping.boundary(ev.Epoch)
		}
	case model.EventPrecopied, model.EventProgress, model.EventOutput, model.EventDirty, model.EventCost, model.EventSealed, model.EventApplied:
		v.pairing.event(ev, gen)
	default:
		v.happened(ev)
		return true
	}
	return v.changed()
}

// happened takes what happens seldom.
func (v *VM) happened(ev *model.Event) {
	switch ev.Kind {
	case model.EventInstance:
		if ev.Flags.Has(model.FlagError) {
			v.out().Add(model.EffectDestroy, v.id)
			return
		}
		v.instance.found(ev.Gen)
		v.instance.inherit(ev.Flags)
		v.storage.inherit(ev.Gen)
	case model.EventStarted:
		v.started(ev)
	case model.EventDied:
		v.died(ev)
	case model.EventDestroyed:
		if v.storage.destroyed(ev.ID) {
			v.tell()
		}
	case model.EventResponding:
		v.instance.responding(ev)
	case model.EventStandbyFailed:
		v.standbyFailed(ev.Flags.Has(model.FlagLost))
	case model.EventInterrupted:
		v.interrupted()
	case model.EventWithdrawn:
		v.tickets.withdrawn(ev.ID)
	case model.EventRecorded:
		v.recorded(ev)
	case model.EventClosed:
		v.reopen()
		if t := v.recovery.target; t != nil {
			t.Closed(v.out())
		}
	case model.EventCopyFailed:
		v.copyFailed()
	case model.EventTrimIntent:
		v.trim(ev.Flags.Has(model.FlagOff))
	case model.EventScrub:
		v.scrub(ev.Data)
	case model.EventShutdownTime:
		v.instance.allow(time.Duration(ev.Count) * time.Second)
	case model.EventLatencyTarget:
		v.pairing.setLatencyTarget(ev.Duration)
	case model.EventUnbootable:
		v.instance.failures.unbootable = v.instance.state == absent
	case model.EventUnfit:
		v.unfit = ev.Hosts
	case model.EventBypassed:
		v.bypassed = ev.Flags.Has(model.FlagOn)
	case model.EventMovable:
		v.move.allow(ev.Hosts)
	case model.EventOpened:
		if !v.cfg.Shared {
			v.opened(ev)
		} else if v.instance.state == absent {
			v.storage.opened(ev)
		}
	default:
		v.recovery.event(ev)
	}
}

// scrub takes the extents of this host's copy that cannot wait for their turn in the scrub.
func (v *VM) scrub(extents []byte) {
	switch {
	case v.recovery.target != nil:
		v.recovery.target.Repair(extents, v.out())
	case v.disk.mirror != nil:
		v.disk.mirror.CompareSoon(v.now(), extents, v.out())
	case v.disk.replica != nil:
		v.disk.replica.CompareSoon(extents, v.out())
	}
}

// request takes what the guest asks of its disk.
func (v *VM) request(io *model.IO, flags model.Flags) {
	switch m, r := v.disk.mirror, v.storage.requests; {
	case m != nil && m.Pending(io.ID): // told of again when the instance was taken over
	case m != nil:
		v.shipping.request(io, flags, v.instance.gen)
		v.disk.request(io)
		v.pairing.request(io)
		if io.Op != model.OpRead {
			v.countRequest()
		}
	case r != nil:
		r.request(v.now(), io, v.out())
		due, _ := r.slow(v.now())
		v.lookAgain(due)
	}
}

// diskDone takes the outcome of an operation on this host's disk.
func (v *VM) diskDone(ev *model.Event) {
	if r := v.storage.requests; r != nil {
		r.done(ev.ID, ev.Flags.Has(model.FlagError), v.partner.able(), v.out())
		return
	}
	if !v.check.done(ev) && !v.shipping.done(ev) {
		v.disk.done(ev)
		v.follow()
	}
}

// follow seals the checkpoint that waited for what the copy has received now.
func (v *VM) follow() {
	if v.disk.mirror == nil && v.disk.replica != nil {
		v.pairing.poll()
	}
}

// Receive takes a message about the VM. It reports whether anything changed that the VM has to decide about.
func (v *VM) Receive(m *model.Message) (changed bool) {
	switch m.Kind {
	case model.MsgIntent, model.MsgMirrorAck, model.MsgReadDone, model.MsgCopied, model.MsgSummed, model.MsgAck, model.MsgRefuse:
		v.fromSecondary(m)
	case model.MsgWrite, model.MsgFlush, model.MsgStable, model.MsgRead, model.MsgCopy, model.MsgSum, model.MsgCheckpoint, model.MsgBarrier, model.MsgResync:
		v.fromPrimary(m)
	default:
		v.told(m)
		return true
	}
	return v.changed()
}

// told takes what other hosts say of the VM besides what passes between the two homes for each write and checkpoint.
func (v *VM) told(m *model.Message) {
	switch m.Kind {
	case model.MsgShipOpen:
		if v.admitsStream(m) {
			v.recovery.shipped(m)
		}
	case model.MsgShipWrite, model.MsgShipExtent, model.MsgShipPoint:
		v.recovery.shipped(m)
	case model.MsgShipState, model.MsgShipAck:
		v.shipping.answered(m)
	case model.MsgChanged:
		v.shipping.clearedBy(m)
	case model.MsgReport:
		if m.From == v.partner.home && v.partner.says(m) { // else it is of a home that was replaced
			v.announceAgain()
			v.takeShared(m)
		}
	case model.MsgProbe:
		if m.Flags.Has(model.FlagUnsure) {
			v.answerInquiry(m)
		} else {
			v.answerProbe(m)
		}
	case model.MsgProbeAck:
		v.probe.acknowledged(m)
		v.inquiry.acknowledged(m)
	case model.MsgForward:
		v.route.carry(m)
	}
}

// fromSecondary takes what the partner answers to this primary.
func (v *VM) fromSecondary(m *model.Message) {
	if v.disk.mirror == nil || v.instance.state != running && !v.idle.active {
		return
	}
	switch m.Kind {
	case model.MsgAck:
		v.pairing.acknowledged(m, v.instance.gen)
	case model.MsgRefuse:
		v.pairing.primary.Refused(m)
	default:
		v.disk.answered(m)
		if m.Kind == model.MsgMirrorAck && m.Flags.Has(model.FlagOn) {
			v.pairing.primary.DiskProgress(v.disk.mirror.RemoteWorkedAt())
		}
	}
}

// fromPrimary takes what a primary asks of this replica. Only the VM's present
// primary is served; a session belongs to one tenure of one primary.
func (v *VM) fromPrimary(m *model.Message) {
	if v.cfg.Gen == 0 || v.cfg.Primary != m.From || v.instance.state != absent {
		if m.Gen < v.cfg.Gen {
			r := v.out().Send(model.MsgRefuse, m.From, v.id)
			r.Gen, r.Epoch, r.Session = v.cfg.Gen, m.Epoch, m.Session
		}
		return
	}
	if m.Kind == model.MsgResync {
		if v.admitsResync(m) {
			v.pairing.follow(m)
		}
		return
	}
	r := v.disk.replica
	if r == nil || m.Session != r.Session() {
		return
	}
	switch m.Kind {
	case model.MsgCheckpoint:
		v.pairing.secondary.Checkpoint(m, r.Received(), v.out())
	case model.MsgBarrier:
		v.answerBarrier(m)
		v.noteTickets(m)
	case model.MsgWrite:
		v.resyncWrites(m.Session)
		v.disk.record.takesWrite()
		v.disk.asked(m)
		v.pairing.poll()
	case model.MsgCopy:
		v.resyncWrites(m.Session)
		v.disk.asked(m)
	default:
		v.disk.asked(m)
	}
}

// facts are what a round of reconcile goes by and the guest can change. As long as they are the same, the round would
// do nothing.
type facts struct {
	local, remote                                mirror.CopyState
	localFailed, remoteFailed, refused, answered bool
	synced, trimming                             bool

	pair               pair.State
	proven, lost, away bool
	upgrading, paired  bool

	held, final, landed, replicaFailed, lacks bool
	session                                   uint64

	storageFailed bool
	writable      bool
	trust         Trust

	// What a round itself changed, so that there is more to do in the next one.
	instance state
	disk     copyState
	opened   uint64
}

// changed reports whether anything changed that reconcile goes by. If nothing did, the next checkpoint is taken if it is time.
func (v *VM) changed() bool {
	if !v.Settled() {
		return true
	}
	if v.replicates {
		v.capture()
	}
	return false
}

// Settled reports whether another round of reconcile would do nothing, as far as it depends on the VM.
func (v *VM) Settled() bool { return !v.leaves && v.facts() == v.seen }

func (v *VM) facts() (f facts) {
	if m := v.disk.mirror; m != nil {
		f.local, f.remote, f.localFailed, f.remoteFailed = m.Local(), m.Remote(), m.LocalFailed(), m.RemoteFailed()
		f.refused, f.answered = m.Refused(), m.Connected()
		_, f.synced = m.Synced()
		f.trimming = m.Trimming()
	}
	if p := v.pairing.primary; p != nil {
		f.pair, f.lost, f.away = p.State(), p.Failed(), p.Suspended()
		_, f.proven = p.Base()
		f.upgrading, f.paired = p.Upgrading(), v.pairing.established()
	}
	s := v.pairing.secondary
	f.held, f.final, f.landed = s.Newest() != 0, s.HandedOver(), s.Landed()
	f.writable, f.trust = v.check.passed, v.copyTrust.Trust
	if r := v.disk.replica; r != nil {
		f.replicaFailed, f.session = r.Failed(), r.Session()
	}
	f.lacks, f.instance, f.disk, f.opened = v.disk.lacks, v.instance.state, v.disk.state, v.pairing.session
	if r := v.storage.requests; r != nil {
		f.storageFailed = r.failed
	}
	return f
}
