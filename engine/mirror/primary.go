package mirror

import (
	"holdfast/engine/model"
)

// Primary is the mirror where the VM runs. See NewPrimary.
type Primary struct {
	vm      model.VMID
	cfg     Config
	partner model.NodeID
	gen     model.Gen

	localState, remoteState   CopyState
	localFailed, remoteFailed bool
	unfit                     bool // it was said that the last copy fails
	unrecorded                bool // it was said that the last copy takes no records
	savesProgress             bool // see SaveProgress

	session     uint64
	connected   bool   // the replica has answered in this session
	incarnation uint64 // of the node that the session is opened with
	refused     bool   // that node will not follow the session
	openedAt    model.Time
	lastSeq     model.Seq

	hold    bool
	epoch   model.Epoch
	durable bool // the guest asked for durability in this epoch

	// openEpoch is where the running epoch began. The replica can flush the writes before it without another checkpoint.
	openEpoch struct {
		seq   model.Seq
		stamp uint64
	}

	disks      durability
	flushAhead flushAhead
	working    working
	held       holdWindow

	ops      table
	marked   extentSet    // extents with write intent, on one of the copies at least
	recorded model.Bitmap // extents with durable intent on the local copy
	stamps   []uint64     // per extent: the stamp at its last write
	stamp    uint64
	missed   missed
	streams  streams
	resync   resync
	compare  comparison
	wakeAt   model.Time
}

// NewPrimary returns the mirror of a VM that runs here. inSync is the in-sync set of the configuration gen. marked is
// the write intent recorded on the local copy, nil if there is no usable local copy.
//
// With token the ids of disk operations are unique. Its low 40 bits must be zero, and it must differ from all others of
// this node.
func NewPrimary(vm model.VMID, cfg Config, self, partner model.NodeID, gen model.Gen, inSync model.NodeSet, marked model.Bitmap, token uint64) *Primary {
	p := &Primary{vm: vm, cfg: cfg, partner: partner, gen: gen, wakeAt: model.Never}
	p.disks.change(0) // by another incarnation of the guest
	p.ops.token = token
	p.marked = newExtentSet(cfg.Extents)
	p.recorded = model.NewBitmap(cfg.Extents)
	p.stamps = make([]uint64, cfg.Extents)
	p.resync.init(&cfg)
	p.missed.init(&cfg)
	p.compare.at = model.Never
	p.compare.urgent.waiting = newExtentSet(cfg.Extents)
	if marked != nil {
		p.marked.Union(marked)
		p.recorded.Union(marked)
		p.missed.markUnverified(marked)
	}
	if inSync.Has(self) {
		p.localState = InSync
	}
	if inSync.Has(partner) {
		p.remoteState = InSync
		p.remoteFailed = true // no session yet
	}
	return p
}

// Local and Remote return where the copies stand.
func (p *Primary) Local() CopyState  { return p.localState }
func (p *Primary) Remote() CopyState { return p.remoteState }

// LocalFailed and RemoteFailed report that a copy failed or did not answer in time. The
// operations that need it wait until the log has taken it out of the in-sync set (R4).
func (p *Primary) LocalFailed() bool  { return p.localFailed }
func (p *Primary) RemoteFailed() bool { return p.remoteFailed }

// Refused reports that the replica will not follow the session that is being opened: another one is needed.
func (p *Primary) Refused() bool { return p.refused && p.session != 0 }

// Session returns the present session, or 0.
func (p *Primary) Session() uint64 { return p.session }

// LastSeq returns the number of the newest write of the session.
func (p *Primary) LastSeq() model.Seq { return p.lastSeq }

// Connected reports that the replica has answered in the present session.
func (p *Primary) Connected() bool { return p.connected && !p.remoteFailed }

// Writes returns the guest's writes that are not completed, in the order in which they were asked for.
func (p *Primary) Writes() []model.IO {
	var list []model.IO
	for i := range p.ops.order {
		if o := p.ops.at(i); o.kind == opGuest && o.isWrite() && o.phase != phaseDone {
			list = append(list, o.io)
		}
	}
	return list
}

// Pending reports whether the guest's request id is under way.
func (p *Primary) Pending(id uint64) bool {
	for i := range p.ops.order {
		if o := p.ops.at(i); o.kind == opGuest && o.io.ID == id && o.phase != phaseDone {
			return true
		}
	}
	return false
}

// Oldest returns the id of the oldest operation or copy under way, or one that is still to come. What belongs to older ones
// is asked for no more.
func (p *Primary) Oldest() uint64 {
	oldest := p.ops.token | (p.ops.next + 1)
	if len(p.ops.order) > 0 {
		oldest = p.ops.at(0).id
	}
	for s := range p.resync.underWay {
		oldest = min(oldest, s.id)
	}
	return oldest
}

// HoldBack makes writes from now on belong to epoch and be held by the replica (ft).
func (p *Primary) HoldBack(epoch model.Epoch) {
	if !p.hold {
		p.beginEpoch()
	}
	p.hold, p.epoch = true, epoch
}

func (p *Primary) beginEpoch() {
	p.stamp++
	p.openEpoch.seq, p.openEpoch.stamp = p.lastSeq, p.stamp
}

// Boundary ends the running epoch and returns its last write and whether the guest asked for durability.
func (p *Primary) Boundary(next model.Epoch) (last model.Seq, durable bool) {
	durable = p.durable
	p.durable, p.epoch = false, next
	p.beginEpoch()
	return p.lastSeq, durable
}

// Reconfigure takes over a newer configuration in which this host is still the primary. Operations are complete if they
// waited only for a copy that is no longer in the in-sync set. The log may call a copy in sync that this host gave up
// meanwhile. Such a copy counts as failed until the log takes it out again (R4).
func (p *Primary) Reconfigure(now model.Time, self model.NodeID, gen model.Gen, inSync model.NodeSet, out *model.Effects) {
	p.gen = gen
	p.disks.change(0)
	switch {
	case inSync.Has(self) && p.localState == Joined:
		p.attached(&p.localState)
	case inSync.Has(self) && p.localState != InSync:
		p.localState, p.localFailed = InSync, true
		p.resync.stop()
	case !inSync.Has(self) && p.localState == InSync:
		p.localState, p.localFailed = Absent, false
		p.resync.stop() // an extent of it may be being mended
		p.drop(local)
	}
	switch {
	case inSync.Has(p.partner) && p.remoteState == Joined:
		p.attached(&p.remoteState)
	case inSync.Has(p.partner) && p.remoteState != InSync:
		p.remoteState, p.remoteFailed = InSync, true
		p.resync.stop()
	case !inSync.Has(p.partner) && p.remoteState == InSync:
		p.closeSession()
	}
	p.settle(now, out)
}

func (p *Primary) attached(state *CopyState) {
	*state = InSync
	p.missed.reset()
	p.resync.stop()
	p.resync.cleanDue = true
}

// drop makes nothing wait for the copies in s. A read has no answer without its copy: it is
// asked of the other one.
func (p *Primary) drop(s side) {
	for i := range p.ops.order {
		o := p.ops.at(i)
		if o.io.Op == model.OpRead && o.phase == phaseIssued && o.busy&s != 0 {
			o.phase = phaseStuck
		}
		o.need &^= s
		o.busy &^= s
		if s&remote != 0 && o.io.Op == model.OpRead {
			o.repair = false // the local copy has the last word
		}
		if s&local == 0 {
			continue
		}
		o.owed, o.ahead = false, false
		if o.phase == phaseIntent {
			o.intents = true
			o.phase = phaseBlocked
		}
	}
}

// redo lets the local copy, now the last one, do what it failed to do before or was not asked
// for since. Its errors are the guest's to see.
func (p *Primary) redo() {
	p.localFailed = false
	for i := range p.ops.order {
		o := p.ops.at(i)
		if o.phase == phaseIntent {
			o.phase = phaseBlocked // its record may have failed, and nobody waits for that any more: it is asked for again
		}
		if !o.owed && !o.ahead {
			continue
		}
		o.owed, o.ahead, o.intents, o.busy, o.need = false, false, false, 0, 0
		o.phase = phaseBlocked
		if o.kind != opGuest {
			o.phase = phaseDone
		}
	}
}

func (p *Primary) closeSession() {
	p.remoteState, p.remoteFailed = Absent, false
	p.session, p.connected, p.hold = 0, false, false
	p.held = holdWindow{}
	p.resync.stop()
	p.sourceGone()
	p.noteUnacknowledged()
	p.drop(remote)
	if p.localState == InSync {
		p.redo()
	}
}

// sourceGone gives up a local copy that was still on its way.
func (p *Primary) sourceGone() {
	if p.localState != InSync && p.localState != Absent {
		p.localState, p.localFailed = Absent, false
		p.drop(local)
	}
}

// Disconnect gives up the present session. A copy that was still on its way is
// Absent again; one in the in-sync set counts as failed until the log decides.
func (p *Primary) Disconnect(now model.Time, out *model.Effects) {
	if p.remoteState == InSync {
		p.remoteFailed, p.connected, p.session = true, false, 0
		p.held = holdWindow{}
		p.resync.stop()
		p.sourceGone()
	} else {
		p.closeSession()
	}
	p.settle(now, out)
}

// FailLocal tells that the local copy has failed outside any operation. The last copy in sync stays: its errors are the guest's to see.
func (p *Primary) FailLocal() {
	if p.localState != InSync || p.remoteState == InSync {
		p.localFailed = true
	}
}

// LocalLost tells that the local copy can no longer be used although it was not (yet) in sync.
func (p *Primary) LocalLost(now model.Time, out *model.Effects) {
	if p.localState != InSync {
		p.localState, p.localFailed = Absent, false
		p.resync.stop()
		p.drop(local)
		p.settle(now, out)
	}
}

// Request takes a guest's request. One that is empty or not on the disk fails at once. A flush after which nothing was
// written has its answer at once: a database that recovers asks for one per file.
func (p *Primary) Request(now model.Time, io *model.IO, out *model.Effects) {
	end := uint64(p.cfg.Extents) * uint64(p.cfg.ExtentSectors)
	if io.Op != model.OpFlush && (io.Count == 0 || io.Sector >= end || uint64(io.Count) > end-io.Sector) {
		e := out.Add(model.EffectComplete, p.vm)
		e.IO, e.Flags = *io, model.FlagError
		return
	}
	flushFollows := p.flushAhead.predictsFlush(io, p.cfg.FlushAhead)
	if io.Op == model.OpFlush && p.disks.settled(io.Disk) {
		out.Add(model.EffectComplete, p.vm).IO = *io
		return
	}
	if io.Op == model.OpFlush && p.joinFlushAhead(now, io, out) {
		return
	}
	o := p.ops.add(opGuest)
	o.io, o.beyond = *io, p.extentsAhead(io)
	p.admit(now, o, len(p.ops.order)-1, out)
	p.finish(o, out)
	if flushFollows && o.phase == phaseIssued {
		p.sendFlushAhead(now, out)
	}
}

// admit moves an operation on as far as it can go. rank is its place in the order.
func (p *Primary) admit(now model.Time, o *op, rank int, out *model.Effects) {
	switch o.io.Op {
	case model.OpWrite:
		if p.held.full() || p.blocked(o, rank) {
			o.phase, o.intents = phaseBlocked, false // its marks may be forgotten before it goes on
			return
		}
		if !o.intents && !p.mark(o, out) {
			// The other copy makes its own record at the same time. Only while both are in sync: then a record that fails counts as a write that fails.
			if o.ahead = p.bothInSync(); !o.ahead {
				o.phase, o.started, o.refused = phaseIntent, now, false
				p.wakeBy(now.Add(p.cfg.IOTimeout))
				return
			}
		}
		p.issueWrite(now, o, out)
	case model.OpRead:
		p.issueRead(now, o, out)
	default:
		p.issueFlush(now, o, out)
	}
}

// blocked reports whether a write must wait. It waits for the copy or the comparison of its extent. It also waits for
// an earlier write on the same sectors, because copies may finish them in different orders.
func (p *Primary) blocked(o *op, rank int) bool {
	for i := 0; i < rank; i++ {
		e := p.ops.at(i)
		if !e.overlaps(&o.io) {
			continue
		}
		if e.isWrite() {
			return true
		}
		e.stale = true
	}
	first, last := o.io.Extents(p.cfg.ExtentSectors)
	return p.resync.touches(first, last) || p.keeps(first, last)
}

// mark records write intent for o; it returns false if the record has to become durable first.
func (p *Primary) mark(o *op, out *model.Effects) bool {
	if p.localState == Absent || p.localFailed {
		return true // the remote copy records it durably
	}
	first, last := o.io.Extents(p.cfg.ExtentSectors)
	cold := false
	for x := first; x <= last; x++ {
		cold = cold || !p.recorded.Has(x)
	}
	if cold {
		p.record(o, out)
	}
	return !cold
}

// record asks for the intent record of o.
func (p *Primary) record(o *op, out *model.Effects) {
	e := out.Add(model.EffectIntent, p.vm)
	e.ID = o.id
	e.First, e.Last = p.cfg.intentOf(&o.io, o.beyond)
}

// noRecord is said of a last copy that does not take records; see IntentDone.
const noRecord = "the last copy in sync cannot write its write-intent log; until it can, writes to unlogged extents wait, and no resync starts"

// sayUnrecorded says, once until a record succeeds, that the last copy takes none.
func (p *Primary) sayUnrecorded(out *model.Effects) {
	if !p.unrecorded {
		p.unrecorded = true
		p.sayFault(noRecord, out)
	}
}

// IntentDone tells that the intent record id is durable, or failed. One that failed may be durable all the same; that only marks too much.
func (p *Primary) IntentDone(now model.Time, id uint64, failed bool, out *model.Effects) {
	p.unrecorded = p.unrecorded && failed
	if p.resync.intentDone(id) {
		if failed {
			if p.resync.target == remote {
				p.sayUnrecorded(out)
			}
			p.giveUpTarget()
			p.settle(now, out)
			return
		}
		p.recorded.Union(p.resync.intent)
		p.startCopying(now, out)
		p.settle(now, out)
		return
	}
	o := p.ops.find(id)
	if o == nil || o.phase != phaseIntent && !o.ahead {
		return
	}
	if failed {
		if p.localState == InSync && p.remoteState != InSync {
			p.sayUnrecorded(out)
			o.refused, o.started = true, now
			p.wakeBy(now.Add(p.cfg.Resend))
			return
		}
		p.localFailed = true
		p.settle(now, out)
		return
	}
	first, last := p.cfg.intentOf(&o.io, o.beyond)
	for x := first; x <= last; x++ {
		p.marked.Set(x)
		p.recorded.Set(x)
	}
	if o.ahead {
		o.ahead, o.started = false, now // the record and the write have their time each
		p.askLocal(o, out)
	} else {
		o.intents, o.phase = true, phaseBlocked
	}
	p.settle(now, out)
}

// maxUnacknowledged bounds what a holding replica may be behind. Beyond it the guest waits. So neither the table here
// nor the replica's window overflows while nobody answers.
const maxUnacknowledged = window / 2

// wakeBy makes sure that Wake is called at t or before.
func (p *Primary) wakeBy(t model.Time) { p.wakeAt = min(p.wakeAt, t) }

// NextWake returns the next instant at which Wake has something to do.
func (p *Primary) NextWake() model.Time { return p.wakeAt }
