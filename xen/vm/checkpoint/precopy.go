package checkpoint

import (
	"context"
	"errors"
	"time"

	"holdfast/engine/model"
	"holdfast/xen/api"
	"holdfast/xen/core/node"
	"holdfast/xen/hypervisor"
	"holdfast/xen/hypervisor/frameset"
	"holdfast/xen/hypervisor/state"
)

// firstCopy sends all of the guest's memory, or only the difference to a twin that has had a copy before.
func (c *copier) firstCopy(ctx context.Context, session uint64, to model.NodeID) (err error) {
	c.stopSending()
	c.buffers.open(c.Account)
	c.connect(ctx, session, to) // first, so that the other home creates the twin meanwhile
	if c.memory == nil {
		memory, err := c.awaitDrivers(session)
		if err != nil {
			return err
		}
		c.open(memory)
	}
	c.allowTransparent(!c.cooperative.Load()) // before the twin has answered, so that the guest is verified meanwhile
	twin, err := c.sender.Load().Twin()
	if err != nil {
		return err
	}
	c.chooseMethod()
	if err := c.addChanged(); err != nil {
		return err
	}
	if twin != c.twin {
		all, err := c.memory.AllSet()
		if err != nil {
			return err
		}
		c.twin, c.missing = twin, *all
	}
	return c.converge()
}

// bootTime is how long a guest may take to load its drivers before operators are told that it has none.
const bootTime = time.Minute

// awaitDrivers waits until the guest's state can be taken. Failing instead would make both hosts start over every second, disks
// included, just when the booting guest needs the processor.
func (c *copier) awaitDrivers(session uint64) (hypervisor.Source, error) {
	for began := time.Now(); ; {
		memory, err := c.guest.OpenSource()
		if !errors.Is(err, hypervisor.ErrBoots) || time.Since(began) > bootTime {
			return memory, err
		}
		c.Env.Later(model.Event{Kind: model.EventProgress, ID: session})
		if err := c.sender.Load().Pause(node.PollInterval); err != nil {
			return nil, err
		}
	}
}

const (
	// fewPages are copied with the first checkpoint rather than in another round.
	fewPages = 2048
	// stuckPercent of a round's pages left over show that the guest dirties its memory as fast as it is sent.
	stuckPercent = 80
	// maxStuckRounds is how many such rounds a guest gets that must not be throttled.
	maxStuckRounds = 3
	// copyStall is how long a guest stays paused for a first copy that makes no progress.
	copyStall = 2 * time.Second
	// sentPerDirty is how many pages are sent for each one that a throttled guest may dirty. The rest then costs a third more to send.
	sentPerDirty = 4
	// outrunPoll is after how much of the guest's CPU time a round counts the dirty pages again. Xen pauses the guest for each count.
	outrunPoll = 50 * time.Millisecond
)

var errOutruns = errors.New("the guest changes its memory faster than that can be copied, and its synthetic timers rule out throttling it")

// converge sends the missing pages while the guest runs, then those dirtied meanwhile, until the rest fits well into a checkpoint and
// is small or stops shrinking. Once a round cannot halve a rest that does not fit, it ends early and the guest is throttled.
func (c *copier) converge() error {
	c.progress.begin(c.missing.Len())
	defer c.progress.begin(0)
	stuckRounds := 0
	for round, throttled, waited := 1, false, false; ; round++ {
		before := c.missing.Len()
		c.Env.Node.Log().Info("copying memory", "vm", c.Env.Name, "round", round, "pages", before, "throttled", throttled)
		if err := c.reserveWindow(); err != nil {
			return err
		}
		if c.dirtyLimit = 0; !throttled {
			c.dirtyLimit = max(before, c.pageLimit(c.sender.Load())) / 2
		}
		if err := c.copyRound(); err != nil {
			return err
		}
		if err := c.addChanged(); err != nil {
			return err
		}
		c.Account.Need(int64(c.missing.Len()) * sharePerPage)
		rest, limit := c.missing.Len(), c.pageLimit(c.sender.Load())
		stuck := rest*100 > before*stuckPercent
		converged := rest <= limit/2 && (rest <= fewPages || stuck || throttled)
		sent := c.progress.done.Load()
		if stuck {
			stuckRounds++
		}
		switch {
		case converged && !waited && c.verifying():
			throttled, waited = false, true
			if err := c.awaitVerification(); err != nil {
				return err
			}
		case converged:
			c.limitEpoch(rest)
			return nil
		case c.noThrottle.Load() && stuckRounds >= maxStuckRounds:
			return errOutruns
		case throttled && stuck && rest <= 8*limit: // it dirties that much between two polls, so it waits for one short round
			c.throttle.set(c.newRule(copyStall, func() int { return 0 }, nil))
		case throttled || rest > c.dirtyLimit:
			throttled = true
			c.throttle.set(c.newRule(copyStall, func() int { return int(c.progress.done.Load()-sent) / sentPerDirty }, nil))
		}
	}
}

// copyRound sends the missing pages, unless the guest outruns it, and returns when the twin has them. Pages that are not confirmed
// stay in the set.
func (c *copier) copyRound() error {
	type batch struct {
		frames []state.Frame
		parts  uint64 // it has arrived when so many are confirmed
	}
	var inFlight []batch
	sender := c.sender.Load()
	for next := c.missing.Next(0); next != frameset.None; {
		some := c.missing.Append(make([]state.Frame, 0, state.PartPages), next, state.PartPages)
		c.pages.Reset()
		if err := c.memory.Read(some, &c.pages); err != nil {
			return err
		}
		if err := sender.Copy(&c.pages); err != nil {
			return err
		}
		if next = c.missing.Next(some[len(some)-1] + 1); c.progress.add(len(some)) {
			c.Env.At(api.StageMemoryHalfway)
		}
		queued, confirmed := sender.Parts()
		inFlight = append(inFlight, batch{some, queued})
		for ; len(inFlight) > 0 && inFlight[0].parts <= confirmed; inFlight = inFlight[1:] {
			c.missing.Remove(inFlight[0].frames...)
		}
		if c.outrun() {
			break
		}
	}
	if err := sender.Flush(); err != nil {
		return err
	}
	for _, confirmed := range inFlight {
		c.missing.Remove(confirmed.frames...)
	}
	return nil
}

// outrun reports whether the guest has dirtied too many pages for the present round to go on.
func (c *copier) outrun() bool {
	if !c.canThrottle() || c.dirtyLimit == 0 {
		return false
	}
	dirty, err := c.meter.count(c.memory.Throttler, outrunPoll)
	return err == nil && dirty > c.dirtyLimit
}
