package checkpoint

import (
	"slices"
	"time"

	"holdfast/engine/model"
	"holdfast/xen/hypervisor/state"
)

// In a long epoch cold pages are sent while the guest runs, so that the pause copies only what has changed lately. Each round reads and
// clears the dirty log:
//
//	in the log ──► pending ── not in the next round's log ──► sent, as part of the coming checkpoint
//	                  └────── when the epoch ends ──────────► back into the log, for the pause
//
// A page is read after the log was cleared, so one that changes during or after the read is logged, and the pause copies it again. The
// secondary applies nothing before the checkpoint is complete.

const (
	// aheadEvery is the least time between two rounds, and so how long a page has to stay unchanged to count as cold.
	aheadEvery = 25 * time.Millisecond
	// aheadPages is the least that is worth a round: the pause copies so many in about a millisecond.
	aheadPages = 1024
	// aheadShare divides the checkpoint limit for the rounds of one epoch. Their pages may count twice towards that limit.
	aheadShare = 4
	// After a round in which less than one page in coldShare was cold there is none for aheadRest: each costs the guest a fault for
	// every hot page.
	coldShare, aheadRest = 4, 5 * time.Second
	// A round is aheadFaults times as long after the last cleaning as the guest would need to fault on all dirty pages again. That bounds
	// its cost, and a hot page does not count as cold just because the guest has not got round to it.
	aheadFaults = 16
)

// ahead is what the rounds of the running epoch have taken out of the dirty log. It belongs to the VM's worker.
type ahead struct {
	epoch   model.Epoch   // the running one; 0: nothing may be sent ahead
	pending []state.Frame // not sent, or changed since; sorted
	sent    []state.Frame // sorted
	dueAt   time.Time     // of the next round
}

// begin starts an epoch, or with 0 ends the rounds.
func (a *ahead) begin(epoch model.Epoch) {
	a.epoch, a.pending, a.sent = epoch, a.pending[:0], a.sent[:0]
	a.postpone(aheadEvery)
}

func (a *ahead) postpone(d time.Duration) {
	if at := time.Now().Add(d); at.After(a.dueAt) {
		a.dueAt = at
	}
}

// pages returns how many pages the coming checkpoint has besides those in the dirty log.
func (a *ahead) pages() int { return len(a.pending) + len(a.sent) }

// update adds a round's log to the pending frames, and returns those of them that are cold. A page is sent ahead once in an epoch at most.
func (a *ahead) update(changed []state.Frame) (cold []state.Frame) {
	slices.Sort(changed)
	cold = slices.DeleteFunc(slices.Clone(a.pending), func(f state.Frame) bool {
		return state.Shared(f) || contains(changed, f) || contains(a.sent, f) // dom0 writes to shared pages without being logged
	})
	if len(cold)*coldShare < len(a.pending) {
		a.postpone(aheadRest)
	}
	a.pending = union(a.pending, changed)
	return cold
}

// markSent moves sorted frames from pending to sent.
func (a *ahead) markSent(frames []state.Frame) {
	a.pending = slices.DeleteFunc(a.pending, func(f state.Frame) bool { return contains(frames, f) })
	a.sent = union(a.sent, frames)
}

func contains(sorted []state.Frame, f state.Frame) bool {
	_, found := slices.BinarySearch(sorted, f)
	return found
}

// union adds frames to a set, and returns that sorted.
func union(set, frames []state.Frame) []state.Frame {
	set = append(set, frames...)
	slices.Sort(set)
	return slices.Compact(set)
}

// aheadTrigger returns what the throttle calls with each count of dirty pages to have the next round begin, or nil if there is none.
func (c *copier) aheadTrigger() func(dirty int) {
	a, sender := &c.ahead, c.sender.Load()
	if a.epoch == 0 || c.memory.Marker == nil {
		return nil
	}
	dueAt, pending := a.dueAt, len(a.pending)
	least, most := aheadPages+c.hot.kept-pending, c.pageLimit(sender)/aheadShare-a.pages()
	return func(dirty int) {
		if dirty < least || dirty > most || time.Now().Before(dueAt) {
			return
		}
		if known := c.meter.dirtying(); time.Since(known.cleanedAt) >= aheadFaults*known.fault*time.Duration(max(dirty, pending)) {
			c.Worker.AddOnce("send pages ahead", c.sendAhead)
		}
	}
}

// sendAhead is one round. It uses only an idle stream, and yields to a capture.
func (c *copier) sendAhead() {
	a, sender := &c.ahead, c.sender.Load()
	if a.epoch == 0 || c.unannounced != 0 || c.interrupted() || time.Now().Before(a.dueAt) {
		return
	}
	if queued, confirmed := sender.Parts(); queued != confirmed {
		return
	}
	changed, err := c.changed()
	if err != nil {
		c.Env.Failed("read the guest's dirty page log", err)
		c.stopSending() // the log may be lost, so the next checkpoint has to fail
		return
	}
	cold := a.update(changed)
	sent, err := c.sendCold(cold)
	if a.markSent(cold[:sent]); err != nil {
		a.postpone(aheadRest) // the pause takes the rest, and reports an error that lasts
	}
	a.postpone(aheadEvery)
	c.limitEpoch(a.pages())
}

// sendCold sends the pages of frames until it is interrupted, and returns how many it has sent.
func (c *copier) sendCold(frames []state.Frame) (sent int, err error) {
	c.buffers.queued = encodedBytes(len(frames), 0)
	if err := c.reserveCheckpoint(state.PartPages, 0); err != nil {
		c.buffers.queued = 0
		return 0, err
	}
	for batch := range slices.Chunk(frames, state.PartPages) {
		if c.interrupted() {
			break
		}
		c.pages.Reset()
		c.pages.Grow(len(batch))
		if err := c.memory.Read(batch, &c.pages); err != nil {
			return sent, err
		}
		c.sender.Load().Ahead(c.ahead.epoch, &c.pages)
		sent += len(batch)
	}
	return sent, nil
}

// interrupted reports whether the worker has more urgent things to do than to send ahead.
func (c *copier) interrupted() bool { return c.requested.Load() > 0 || c.ctx.Err() != nil }

// endAhead leaves the pending pages to the pause.
func (c *copier) endAhead() {
	if a := &c.ahead; len(a.pending) > 0 {
		c.memory.Marker.MarkDirty(a.pending)
	}
	c.ahead.epoch = 0
}
