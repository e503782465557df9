package checkpoint

import (
	"cmp"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"holdfast/engine/model"
)

// pace is what the guest has lost to its last checkpoint. It belongs to the VM's worker.
type pace struct {
	began   times // the meter's totals before the pause
	pages   int
	open    bool          // the checkpoint is not released yet
	owed    time.Duration // for how long the guest did not run between the start of the pause and the release
	perPage time.Duration // the part of that in which it was paused or the daemon had its processor, for each page
}

// released completes the record of the last checkpoint.
func (p *pace) released(total times) {
	if d := total.since(p.began); p.open {
		p.open, p.owed, p.perPage = false, d.wall-d.running, (d.paused+d.stolen)/time.Duration(max(p.pages, 1))
	}
}

const (
	// leastTurn is the least that is worth waiting for: about two switches to the guest and back.
	leastTurn = 100 * time.Microsecond
	// leastCost is the least cost of an epoch that the engine hears of.
	leastCost = time.Millisecond
	// longestTurn bounds what a turn adds to the delay of a reply.
	longestTurn = 500 * time.Millisecond
	// turnSteps is how often the guest is looked at in a turn.
	turnSteps = 8
	// burstTurns is how many times the cost of its last checkpoint a guest may take to finish a burst of TCP data.
	burstTurns = 4
)

// awaitTurn lets a busy guest work for as long as its last checkpoint has kept it from working. So back-to-back checkpoints leave it
// half of its time, and carry the replies to all requests that have arrived, not just the first one. A guest that has nothing more to
// do is captured at once.
func (c *copier) awaitTurn() {
	owed, began := min(c.pace.owed, longestTurn), time.Now()
	step, end := max(owed/turnSteps, leastTurn), began.Add(min(2*owed, longestTurn))
	total, busy := c.meter.measure()
	for busy && total.since(c.pace.began).useful()+leastTurn <= owed && time.Now().Before(end) && !c.throttle.near.Load() {
		if !c.sleep(step) {
			return
		}
		before := total
		total, busy = c.meter.measure()
		d := total.since(before)
		busy = d.running >= d.wall/2 || busy && d.running >= d.wall/4 // a timer tick makes an idle guest runnable too
	}
	if c.awaitBurst(step, began.Add(min(burstTurns*owed, longestTurn))) {
		total, _ = c.meter.measure()
	}
	c.pace.began = total
}

// awaitBurst lets the guest send all that its TCP windows allow, and reports whether it has waited. Such a guest looks idle, because it
// mostly waits for dom0 to take its packets. But a window grows only if it gets filled, which a checkpoint in mid-burst prevents.
func (c *copier) awaitBurst(step time.Duration, end time.Time) (waited bool) {
	for before := uint64(0); time.Now().Before(end) && !c.throttle.near.Load(); waited = true {
		streamed := c.guest.Streamed()
		if streamed == before || !c.sleep(step) {
			break
		}
		before = streamed
	}
	return waited
}

// sleep waits, and reports whether the instance still runs.
func (c *copier) sleep(d time.Duration) bool {
	if d < time.Millisecond && c.realTime { // Go's poller would round it up to that
		rest := unix.NsecToTimespec(int64(d))
		_ = unix.Nanosleep(&rest, nil) // a signal only shortens one step
		return c.ctx.Err() == nil
	}
	select {
	case <-time.After(d):
		return true
	case <-c.ctx.Done():
		return false
	}
}

// epochCost estimates the cost that a longer epoch would spread over more time. Pages that the guest goes on dirtying at a steady rate
// are no such cost: a longer epoch only has more of them.
type epochCost struct {
	kept    int           // pages that were in the log at the start
	unsure  int           // so many pages count in any case: while a guest faults on its hot set, it looks steady too
	perPage time.Duration // in the checkpoint
	fault   time.Duration

	began, countedAt time.Time
	dirty            int
	told             time.Duration
}

// of returns the cost of so many pages.
func (e *epochCost) of(pages int) time.Duration {
	return time.Duration(pages)*e.perPage + time.Duration(max(pages-e.kept, 0))*e.fault
}

// update takes a count of the dirty pages, and returns the cost if that is news.
func (e *epochCost) update(dirty int) (cost time.Duration, news bool) {
	now := time.Now()
	lately, age := now.Sub(e.countedAt), now.Sub(e.began)
	if lately == 0 || lately < age/4 { // too short to tell a rate
		return 0, false
	}
	steady := int(float64(dirty-e.dirty) * float64(age) / float64(lately))
	e.dirty, e.countedAt = dirty, now
	cost = e.of(max(min(dirty, e.unsure), e.kept, dirty-max(steady, 0)))
	if cost < leastCost || 4*cost > 3*e.told && 3*cost < 4*e.told {
		return 0, false
	}
	e.told = cost
	return cost, true
}

// costTrigger returns the cost that is expected of an epoch that follows a checkpoint of so many pages, and what the throttle calls with
// each count to correct that. Without a meter it is 0 and nil.
func (c *copier) costTrigger(pages int) (time.Duration, func(dirty int)) {
	if c.memory.Meter == nil {
		return 0, nil
	}
	now := time.Now()
	e := &epochCost{
		kept: c.hot.kept, unsure: int(c.Env.Node.Settings().Pair.DirtyPages), perPage: c.pace.perPage, fault: c.meter.dirtying().fault,
		began: now, countedAt: now, dirty: c.hot.kept,
	}
	e.told = e.of(max(min(pages, e.unsure), e.kept))
	return e.told, func(dirty int) {
		if cost, news := e.update(dirty); news {
			c.Env.Later(model.Event{Kind: model.EventCost, Duration: cost})
		}
	}
}

// Released must follow each release of the guest's output.
func (s *Source) Released() {
	if c := s.copier; s.used {
		s.cfg.Worker.Add(func() {
			total, _ := c.meter.measure()
			c.pace.released(total)
		})
	}
}

// speedWindow is how far back Status.SpeedShare reaches. It is short, so that the figure is that of the present workload.
const speedWindow = 10 * time.Second

// speed has the meter's totals of the last speedWindow, the oldest first. It belongs to the loop.
type speed []times

func (s *speed) add(total times) {
	if n := len(*s); n > 0 && total.wall == (*s)[n-1].wall {
		return
	}
	for *s = append(*s, total); len(*s) > 2 && total.wall-(*s)[1].wall >= speedWindow; {
		*s = (*s)[1:]
	}
}

// idlePart divides the time between two totals. A guest that was idle for more than that had no steady work.
const idlePart = 4

// share returns Status.SpeedShare. Idle time says nothing about how fast a guest works: one idle second after a job that ran at 4 % would
// make that 14 %. So the idlest intervals are left out, but at most half of the window, or a single reply would make an idle guest slow.
func (s speed) share() float64 {
	if len(s) < 2 {
		return 0
	}
	intervals := make([]times, len(s)-1)
	for i := range intervals {
		intervals[i] = s[i+1].since(s[i])
	}
	slices.SortFunc(intervals, func(a, b times) int {
		return cmp.Compare(b.idle().Seconds()/b.wall.Seconds(), a.idle().Seconds()/a.wall.Seconds())
	})
	window := s[len(s)-1].since(s[0])
	rest := window
	for _, d := range intervals {
		if d.idle() <= d.wall/idlePart || rest.wall-d.wall < window.wall/2 {
			break
		}
		rest = rest.since(d)
	}
	const least = 0.001 // 0 would say that it is not known
	return max(1-float64(rest.lost())/float64(rest.wall), least)
}
