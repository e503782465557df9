package vm

import (
	"time"

	"holdfast/engine/dr"
	"holdfast/engine/mirror"
	"holdfast/engine/model"
	"holdfast/engine/planted"
	"holdfast/engine/pool"
)

// disk is a disk of the VM: this host's copy of it, and the end of the mirror that works with the copy.
type disk struct {
	*common

	state     copyState
	intent    model.Bitmap // recorded intent, while the copy is open and no mirror owns it
	changed   model.Bitmap // the change record, which shipping keeps up to date; nil: not read yet
	openedFor model.Gen    // the generation for which it was opened last
	openedAs  model.Space  // the size in which it was
	opening   uint64       // the number of that opening
	openBy    model.Time   // when it counts as failed, if there is no answer
	retryAt   model.Time   // when to try to open it again
	broken    bool         // its failure was said
	lacks     bool         // it lacks what it had called durable, so it is not the truth whatever the log says
	saidLacks bool
	record    record

	mirror  *mirror.Primary // while the VM runs here
	replica *mirror.Replica // while it runs on the other home, and the copy is open
}

// copyState is where this host's copy stands.
type copyState uint8

const (
	closed copyState = iota
	opening
	open
	failed
)

// openPatience is the number of I/O time-outs after which a copy that is still being opened counts as failed. It is not opened
// again then: the opening may have much to recover.
const openPatience = 4

// space returns how the disk is mirrored, and with that its size, recoverySpace how its recovery copy is kept, which has the same. Only these two
// say how large a disk is.
func (d *disk) space() mirror.Config {
	c := d.Mirror
	if own := d.cfg.Disk; own != (model.Space{}) {
		c.Extents, c.ExtentSectors = int(own.Extents), own.ExtentSectors
	}
	return c
}

func (d *disk) recoverySpace() dr.Config {
	c, space := d.Recovery, d.space()
	c.Extents, c.ExtentSectors = space.Extents, space.ExtentSectors
	return c
}

// due reports whether the copy is to be opened now.
func (d *disk) due() bool {
	switch d.state {
	case closed:
		return !d.unused()
	case failed:
		return !d.unused() && d.now() >= d.retryAt
	}
	return false
}

// open has the copy opened. What comes of an opening before that counts no more, and operations that are under way end first.
func (d *disk) open() {
	d.state = opening
	d.openedFor, d.openedAs = d.cfg.HomeSince(d.Self), d.cfg.Disk
	d.opening, d.openBy = d.node.Token(), d.now().Add(openPatience*d.space().IOTimeout)
	e := d.out().Add(model.EffectOpen, d.id)
	e.Gen, e.ID = d.openedFor, d.opening
	if d.copyTrust.Trust != Trusted {
		e.Flags = model.FlagLost
	}
}

func (d *disk) extendTimeouts(by time.Duration) {
	d.openBy = d.openBy.Add(by)
	if d.mirror != nil {
		d.mirror.ExtendTimeouts(d.now(), by)
	}
}

// opened takes the outcome of opening the copy, and reports whether it is open now.
func (d *disk) opened(ev *model.Event) bool {
	if ev.ID != d.opening || d.state != opening {
		return false
	}
	d.record.read(ev)
	d.lacks = ev.Flags.Has(model.FlagLost) && !planted.On(planted.StartLost)
	d.sayLacks(ev.Flags.Has(model.FlagError))
	intent, ok := model.ParseBitmap(ev.Data, d.space().Extents)
	if ev.Flags.Has(model.FlagError) || !ok {
		d.fail()
		return false
	}
	d.state, d.intent, d.broken = open, intent, false
	if d.copyTrust.Trust == Unrelated && d.cfg.InSync == model.Nodes(d.Self) {
		d.trust() // it was chosen, and the other copy gets all of it
	}
	d.copyTrust.Trust = Trusted // the runner remembers the rest
	d.record.update()
	return true
}

const wentBack = "its host's log went back, or may have, as after a restore from an image, so the copy may be as old; "

// sayLacks says, once, that the copy lost what it had called durable.
func (d *disk) sayLacks(unfit bool) {
	if !d.lacks || d.saidLacks {
		d.saidLacks = d.lacks
		return
	}
	if d.saidLacks = true; d.copyTrust.Trust == Unrelated {
		return // nothing was lost
	}
	notice := d.notify(model.NoticeDiskLost, d.Self)
	switch {
	case d.copyTrust.Trust == Stale && d.cfg.InSync == model.Nodes(d.Self):
		notice.Detail = wentBack + "it is the only copy in sync, so an operator has to choose the copy to start from"
	case d.copyTrust.Trust == Stale:
		notice.Detail = wentBack + "it is used again after a full resync"
	case unfit:
		notice.Detail = "it lost writes that it had reported durable; replace the disk or turn its write cache off, and it is resynced"
	case d.cfg.InSync == model.Nodes(d.Self):
		notice.Detail = "it is the only copy in sync, and lacks writes that it had reported durable; an operator has to choose the copy to start from"
	default:
		notice.Detail = "it lacks writes that it had reported durable, and is fully resynced"
	}
}

// distrust takes that the copy's record contradicts the log.
func (d *disk) distrust(why string) {
	d.lacks, d.saidLacks = true, true
	d.notify(model.NoticeDiskLost, d.Self).Detail = why
}

// truth reports whether this host's copy has every acknowledged write (R5).
func (d *disk) truth() bool { return d.cfg.InSync.Has(d.Self) && !d.lacks }

// trust tells the runner that the copy is what the pool counts on now.
func (d *disk) trust() {
	if d.lacks {
		d.lacks = false
		d.out().Add(model.EffectTrust, d.id)
	}
}

// fail takes the copy out of service; it is opened again a little later.
func (d *disk) fail() {
	d.sayBroken()
	d.state, d.intent, d.replica = failed, nil, nil
	d.retryAt = d.now().Add(d.Timing.RepairEvery)
}

// sayBroken says and counts, once until it works again, that the copy failed.
func (d *disk) sayBroken() {
	if !d.broken {
		d.broken = true
		d.notify(model.NoticeDiskFault, d.Self)
		d.node.Fault(pool.Part{Component: model.ComponentDisk, Node: d.Self, VM: d.id})
	}
}

// retired reports whether the copy is out of service.
func (d *disk) retired() bool {
	return d.node.OutOfService(pool.Part{Component: model.ComponentDisk, Node: d.Self, VM: d.id}) && !planted.On(planted.RetiredUsed)
}

// unused reports whether the copy is not to be opened, because it is out of service. The only one in sync is better than none.
func (d *disk) unused() bool { return d.retired() && d.cfg.InSync != model.Nodes(d.Self) }

// unfit reports whether the copy failed, is out of service, or is not open after so long that it has to count as failed. One that
// failed is unfit until it is open, so before says what was true last.
func (d *disk) unfit(before bool) bool {
	if d.state != opening {
		return d.state == failed || d.state == closed && d.unused()
	}
	d.lookAgain(d.openBy)
	return before || d.now() >= d.openBy
}

// close forgets the copy. Opening it again ends the operations that are under way.
func (d *disk) close() { d.state, d.intent, d.replica = closed, nil, nil }

// readChanges takes the change record that an opening has found.
func (d *disk) readChanges(changed model.Bitmap) { d.changed = changed }

// end closes the copy with the instance that used it.
func (d *disk) end() { d.state, d.intent, d.mirror = closed, nil, nil }

// outdated reports whether the copy is not the one that next wants here. Then this host was dropped and became a home
// again, perhaps within one step. The new copy begins with nothing.
func (d *disk) outdated(next *pool.Config) bool {
	return d.state != closed && next.Homes.Has(d.Self) && d.openedFor != next.HomeSince(d.Self)
}

// resized reports whether next wants another size than the copy, and the mirror, have.
func (d *disk) resized(next *pool.Config) bool {
	return (d.state != closed || d.mirror != nil) && d.openedAs != next.Disk
}

// serve makes the mirror of an instance on this host, and returns the intent that was recorded on the copy.
func (d *disk) serve(partner model.NodeID, gen model.Gen) (intent model.Bitmap) {
	intent = d.intent
	if d.replica != nil {
		intent = d.replica.Marked()
	}
	d.replica, d.intent, d.record.wrote = nil, nil, false
	d.mirror = mirror.NewPrimary(d.id, d.space(), d.Self, partner, gen, d.cfg.InSync, intent, d.node.Token())
	return intent
}

// keep has the copy served by a replica.
func (d *disk) keep() {
	if d.replica == nil {
		d.replica = mirror.NewReplica(d.id, d.space(), d.intent, d.node.Token())
		d.intent = nil
	}
}

// request takes what the guest asks.
func (d *disk) request(io *model.IO) {
	if io.Op == model.OpWrite {
		d.record.guestWrites(d.mirror, d.state == open)
	}
	d.mirror.Request(d.now(), io, d.out())
}

// continueAlone comes before the guest, or its clients, hear of writes that the other copy may lack.
func (d *disk) continueAlone() { d.record.continueAlone(d.state == open) }

// done takes the outcome of an operation on the copy.
func (d *disk) done(ev *model.Event) {
	refused := ev.Flags.Has(model.FlagError)
	switch m, r := d.mirror, d.replica; {
	case m != nil && m.SumDone(d.now(), ev, d.out()):
	case m != nil && refused && ev.Flags.Has(model.FlagUnsure):
		m.Unreadable(d.now(), ev.ID, d.out())
	case m != nil:
		m.RunRead(ev)
		m.DiskDone(d.now(), ev.ID, refused, d.out())
	case m == nil && r != nil && !r.SumDone(ev, d.out()):
		r.RunWritten(ev)
		r.DiskDone(ev.ID, refused, d.out())
	}
}

// recorded takes the outcome of an intent record.
func (d *disk) recorded(ev *model.Event) {
	refused := ev.Flags.Has(model.FlagError)
	if d.mirror != nil {
		d.mirror.IntentDone(d.now(), ev.ID, refused, d.out())
	} else if d.replica != nil {
		d.replica.IntentDone(ev.ID, refused, d.out())
	}
}

// answered takes what the other home's copy answers to this mirror.
func (d *disk) answered(m *model.Message) {
	now, out := d.now(), d.out()
	switch m.Kind {
	case model.MsgIntent:
		d.mirror.Intent(now, m, out)
		if d.mirror.Connected() {
			d.copyTrust.Overrode = false // a diverged copy follows no session
		}
	case model.MsgMirrorAck:
		d.mirror.MirrorAck(now, m, out)
	case model.MsgReadDone:
		d.mirror.ReadDone(now, m, out)
	case model.MsgCopied:
		d.mirror.Copied(now, m, out)
	case model.MsgSummed:
		d.mirror.Summed(now, m, out)
	}
}

// asked takes what the mirror at the primary asks of this copy.
func (d *disk) asked(m *model.Message) {
	switch out := d.out(); m.Kind {
	case model.MsgWrite:
		d.replica.Write(m, out)
	case model.MsgFlush:
		d.replica.Flush(m, out)
	case model.MsgStable:
		d.replica.Stable(m, out)
	case model.MsgRead:
		d.replica.Read(m, out)
	case model.MsgCopy:
		d.replica.Copy(m, out)
	case model.MsgSum:
		d.replica.Sum(m, out)
	}
}

// refused gives the replica up because the copy refused what a checkpoint brought.
func (d *disk) refused() {
	if d.replica != nil {
		d.replica.Refused(d.out())
	}
}

// readable reports whether the copy has what the guest of this host wrote.
func (d *disk) readable() bool { return d.mirror.Local() == mirror.InSync && !d.mirror.LocalFailed() }
