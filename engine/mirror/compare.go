package mirror

import (
	"fmt"
	"time"

	"holdfast/engine/model"
)

// comparison finds what is wrong on copies that nobody reads, one extent after the other, and then from the beginning again:
//
//	its turn ──► both copies read all of it, and say a sum ──► equal: the next one
//	   ▲                          │                  └───────► one cannot, or they differ: copied from the other, as in a resync
//	   └── the guest wrote to it ─┘
//
// They may differ although neither can tell an error. Then the local copy first gets what it does not know to be right from the other one, if that
// does. Of what differs then the guest's own copy counts.
//
// A copy gets the checksums that it lacks only when both are equal: one that it made alone might vouch for a block that is bad already.
//
// A write of the guest makes the sums void. They are made again, and it waits this time. At level ft it never does, because the replica
// holds it back until the next checkpoint; an extent that is never at rest there is only read.
type comparison struct {
	extent uint32     // whose turn it is
	at     model.Time // when; Never: this replica compares nothing
	again  int        // how often its sums were void

	id            uint64    // of the sums that are being made; 0: none are
	seq           model.Seq // the writes up to here are to be on the replica's disk
	void          bool
	began, sentAt model.Time
	answered      side               // who has said his
	unread        side               // who could not
	unsure        side               // who does not know all of his to be as it was written
	unconfirmed   side               // who has checksums to store if the sums are equal
	byBlock       side               // who can leave the blocks without a checksum out of an extent
	sums          [remote + 1]uint64 // by side

	filling, filled bool             // the local copy gets, or got, what it does not know to be right
	filledFor       model.NoticeKind // what is to be said of the local copy if that has helped; 0: nothing
	confirming      side             // who is storing checksums, because the sums were equal
	agreed          uint64           // that sum

	run     uint32 // the most extents that the sums are about; each answer cuts that down to its holes
	holes   uint32 // so many are holes on both copies, and are passed together
	nextRun uint32 // the run to try next

	urgent urgentExtents

	done  int             // extents of this round
	fault bool            // one of them was wrong
	wrong [remote + 1]int // how many were on each side, since the last round without any
}

// patience is how often the sums of an extent may be void.
const patience = 8

// meet begins with a replica. Each session has another place to begin, so that a daemon which is often started anew does not compare
// the same extents only.
func (c *comparison) meet(now model.Time, cfg *Config, answer *model.Message) {
	c.restart()
	if c.urgent.active {
		c.endUrgent(now)
		c.urgent.at = now
	}
	switch {
	case cfg.Compare == 0:
		c.at = model.Never
	case c.at == model.Never:
		c.at = now.Add(cfg.turn())
		c.extent = uint32(answer.Session * 0x9e3779b97f4a7c15 >> 32 * uint64(cfg.Extents) >> 32)
	}
}

// restart forgets what was done for the present extent.
func (c *comparison) restart() {
	c.id, c.again, c.filled, c.filledFor, c.confirming, c.holes = 0, 0, false, 0, 0, 0
}

// turn returns the time that a round has for each extent.
func (c *Config) turn() time.Duration { return c.Compare / time.Duration(c.Extents) }

// Compared returns how many extents the present round has compared. here and there are how many were wrong on the local
// and on the other copy since the last round that found none. ok is false if nothing is compared.
func (p *Primary) Compared() (done, here, there int, ok bool) {
	c := &p.compare
	return c.done, c.wrong[local], c.wrong[remote], c.at != model.Never && p.bothInSync()
}

func (p *Primary) bothInSync() bool {
	return p.localState == InSync && p.remoteState == InSync && !p.localFailed && !p.remoteFailed
}

// keeps reports whether a write to the extents has to wait for a comparison.
func (p *Primary) keeps(first, last uint32) bool {
	c := &p.compare
	return c.again > 0 && !p.hold && first <= c.extent && c.extent <= last && p.bothInSync()
}

// pumpCompare begins with the next extent when it is time and nothing else is to be done.
func (p *Primary) pumpCompare(now model.Time, out *model.Effects) {
	c := &p.compare
	if c.at == model.Never {
		return
	}
	if !p.bothInSync() {
		c.restart()
		return
	}
	p.beginUrgent(now)
	p.wakeAfter(now, c.at)
	if now < c.at || c.id != 0 || p.repairing() || p.writesTo(c.extent, phaseIssued, phaseDone) {
		return
	}
	c.id, c.void, c.began, c.answered, c.unread, c.unsure, c.seq = p.ops.newID(), false, now, 0, 0, 0, 0
	c.unconfirmed, c.byBlock, c.run = 0, 0, p.runToCompare()
	if p.hold && p.marked.Has(c.extent) {
		c.seq = p.lastSeq // the replica may hold a write to it
	}
	e := out.Add(model.EffectExtentSum, p.vm)
	e.ID, e.Count, e.Run = c.id, c.extent, c.run
	p.askSum(now, out)
	p.wakeBy(now.Add(p.cfg.Resend))
}

// confirm has the copies store the checksums that they lack. The guest need not wait, because they make the sum again.
func (p *Primary) confirm(now model.Time, out *model.Effects) {
	c := &p.compare
	c.id, c.began, c.again = p.ops.newID(), now, 0
	c.confirming, c.agreed, c.answered = c.unconfirmed, c.sums[local], (local|remote)&^c.unconfirmed
	if c.confirming&local != 0 {
		e := out.Add(model.EffectExtentSum, p.vm)
		e.ID, e.Count, e.Flags, e.Seq, e.Run = c.id, c.extent, model.FlagFinal, model.Seq(c.agreed), c.holes
	}
	if c.confirming&remote != 0 {
		p.askSum(now, out)
	}
	p.wakeBy(now.Add(p.cfg.Resend))
}

func (p *Primary) askSum(now model.Time, out *model.Effects) {
	c := &p.compare
	c.sentAt = now
	m := out.Send(model.MsgSum, p.partner, p.vm)
	m.Gen, m.Session, m.Seq, m.ID, m.Count, m.Run = p.gen, p.session, c.seq, c.id, c.extent, c.run
	if c.confirming != 0 {
		m.Flags, m.Epoch, m.Run = model.FlagFinal, model.Epoch(c.agreed), c.holes
	}
}

// wakeCompare asks again, and leaves an extent out that takes too long: a copy that does not answer is found out by others.
func (p *Primary) wakeCompare(now model.Time, out *model.Effects) {
	c := &p.compare
	if c.id == 0 {
		return
	}
	if now >= c.began.Add(2*p.cfg.IOTimeout) {
		p.nextExtent(now)
		return
	}
	if c.answered&remote == 0 && now >= c.sentAt.Add(p.cfg.Resend) {
		p.askSum(now, out)
	}
	p.wakeBy(now.Add(p.cfg.Resend))
}

// nextExtent ends with an extent, or a run of holes.
func (p *Primary) nextExtent(now model.Time) {
	c := &p.compare
	holes := c.holes
	c.restart()
	c.urgent.waiting.Clear(c.extent)
	if c.urgent.active {
		c.endUrgent(now)
		return
	}
	passed := max(holes, 1)
	c.nextRun = runAfter(holes)
	c.at = max(now, c.at.Add(time.Duration(passed)*p.cfg.turn()))
	c.extent = (c.extent + passed) % uint32(p.cfg.Extents)
	if c.done += int(passed); c.done < p.cfg.Extents {
		return
	}
	if !c.fault {
		c.wrong = [remote + 1]int{}
	}
	c.done, c.fault = 0, false
}

// SumDone takes the sum id of the local copy, and reports whether it is one.
func (p *Primary) SumDone(now model.Time, ev *model.Event, out *model.Effects) bool {
	if ev.ID != p.compare.id || ev.ID == 0 {
		return false
	}
	p.summed(now, local, ev.Sum, ev.Run, ev.Flags, out)
	return true
}

// Summed takes that of the replica.
func (p *Primary) Summed(now model.Time, m *model.Message, out *model.Effects) {
	switch {
	case m.Session != p.session:
	case m.ID == 0:
		p.CompareSoon(now, m.Data, out)
	case m.ID == p.compare.id:
		p.summed(now, remote, uint64(m.Seq), m.Run, m.Flags, out)
	}
}

func (p *Primary) summed(now model.Time, from side, sum uint64, holes uint32, flags model.Flags, out *model.Effects) {
	c := &p.compare
	if !p.bothInSync() {
		return // it is begun anew when they are
	}
	c.answered |= from
	c.sums[from] = sum
	c.run = min(c.run, holes)
	if flags.Has(model.FlagError) {
		c.unread |= from
	}
	if flags.Has(model.FlagUnsure) {
		c.unsure |= from
	}
	if flags.Has(model.FlagFull) {
		c.unconfirmed |= from
	}
	if flags.Has(model.FlagOn) {
		c.byBlock |= from
	}
	if c.answered == local|remote {
		c.id = 0
		p.judge(now, out)
		p.settle(now, out)
	}
}

// judge decides what the sums mean.
func (p *Primary) judge(now model.Time, out *model.Effects) {
	c := &p.compare
	equal := c.unread == 0 && c.sums[local] == c.sums[remote]
	if c.filledFor == model.NoticeDiffers && equal || c.filledFor == model.NoticeDamaged && c.unread&local == 0 {
		p.sayWrong(c.filledFor, local, out)
		p.sayExtent(model.NoticeRepaired, local, out)
		c.filledFor = 0
	}
	if equal && c.confirming == 0 {
		c.holes = c.run
	}
	switch {
	case c.confirming != 0:
		p.nextExtent(now)
	case equal && c.unconfirmed != 0:
		p.confirm(now, out)
	case equal:
		p.nextExtent(now)
	case c.void && c.again < patience:
		c.again++
		if p.hold {
			c.at = now.Add(p.cfg.Resend)
		}
	case c.void && (c.unread == 0 || !p.hold):
		p.nextExtent(now) // never at rest
	case c.fillsFirst():
		c.filledFor = model.NoticeDiffers
		if c.unread&local != 0 {
			c.filledFor = model.NoticeDamaged
		}
		p.repairExtent(now, local, true, out)
	case c.unread == 0 && c.unsure == local|remote && c.byBlock == local:
		p.sayWrong(model.NoticeDiffers, remote, out)
		p.nextExtent(now) // the other host runs a release that would not keep its version
	case c.unread == 0:
		p.sayWrong(model.NoticeDiffers, remote, out)
		p.repairExtent(now, remote, false, out)
	case c.unread == local|remote:
		p.sayWrong(model.NoticeDamaged, remote, out)
		p.sayWrong(model.NoticeUnmended, local, out)
		p.nextExtent(now) // reads of the guest mend what is right on one of them
	case c.void: // it cannot be mended beside the guest
		p.sayWrong(model.NoticeDamaged, c.unread, out)
		p.localFailed, p.remoteFailed = c.unread == local, c.unread == remote
		p.nextExtent(now)
	default:
		p.sayWrong(model.NoticeDamaged, c.unread, out)
		p.repairExtent(now, c.unread, false, out)
	}
}

// fillsFirst reports whether the local copy is to get single blocks from the other one, because neither may replace all of the extent.
func (c *comparison) fillsFirst() bool {
	doubtful := c.unread | c.unsure
	if c.filled || c.void {
		return false
	}
	return c.unread == 0 && c.unsure == local || doubtful == local|remote && c.byBlock == local|remote
}

// count counts that something was wrong on a copy.
func (c *comparison) count(where side) {
	c.wrong[where]++
	c.fault = true
}

// sayWrong says and counts that the extent is wrong on a copy.
func (p *Primary) sayWrong(kind model.NoticeKind, where side, out *model.Effects) {
	p.compare.count(where)
	p.sayExtent(kind, where, out)
}

func (p *Primary) sayExtent(kind model.NoticeKind, where side, out *model.Effects) {
	p.saySectors(kind, where, uint64(p.compare.extent)*uint64(p.cfg.ExtentSectors), p.cfg.ExtentSectors, out)
}

func (p *Primary) saySectors(kind model.NoticeKind, where side, first uint64, count uint32, out *model.Effects) {
	node := model.NoNode
	if where == remote {
		node = p.partner
	}
	notice := out.Notify(kind, p.vm, node)
	notice.Gen = p.gen
	notice.Detail = fmt.Sprintf("%d sectors from %d on", count, first)
}

// repairExtent copies the extent to a copy that stays in sync: a resync of one extent. All writes to it are on both disks, and others wait.
// fill: it gets only what it does not know to be right.
func (p *Primary) repairExtent(now model.Time, to side, fill bool, out *model.Effects) {
	p.resync.target, p.compare.filling = to, fill
	if to == remote {
		p.markExtent() // if the copy is given up in the middle, the next resync goes on
	}
	p.startCopy(now, p.compare.extent, nil, out)
}

func (p *Primary) markExtent() {
	x := p.compare.extent
	p.marked.Set(x)
	p.missed.markExtentUnverified(x)
	p.stamps[x] = p.stamp
}

// repairing reports whether an extent of a copy in sync is being mended.
func (p *Primary) repairing() bool { return p.resync.target != 0 && p.targetState() == InSync }

// repaired ends that: the extent is right, durably.
func (p *Primary) repaired(now model.Time, out *model.Effects) {
	if c := &p.compare; c.filling {
		c.filled, p.resync.target = true, 0 // and the extent is compared again
		return
	}
	p.sayExtent(model.NoticeRepaired, p.resync.target, out)
	p.markExtent() // the copy that found it wrong may have marked it, and forgets that with the others
	p.endRepairing(now)
}

// unmendable ends it because the other copy cannot read the extent either.
func (p *Primary) unmendable(now model.Time, out *model.Effects) {
	if c := &p.compare; c.filling && c.unread == remote { // the local copy can still mend the other one
		c.filled, c.filledFor = true, 0
		p.stopRepairing()
	} else {
		p.sayWrong(model.NoticeUnmended, (local|remote)&^p.resync.target, out)
		p.endRepairing(now)
	}
	p.settle(now, out)
}

func (p *Primary) endRepairing(now model.Time) {
	p.stopRepairing()
	p.nextExtent(now)
}

func (p *Primary) stopRepairing() {
	p.resync.free(&p.resync.slots[0])
	p.resync.target = 0
}
