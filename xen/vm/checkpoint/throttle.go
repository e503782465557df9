package checkpoint

import (
	"cmp"
	"sync/atomic"
	"time"

	"holdfast/xen/base/iolock"
	"holdfast/xen/hypervisor"
)

// throttle slows a guest that dirties its memory faster than it can be copied. It polls the number of dirty pages, and keeps the guest
// paused while a rule says that there are too many. The VM's worker sets the rule; polls run on a timer.
//
// No pause lasts forever. It ends with the rule, with the daemon, and when the other home has confirmed nothing for the rule's timeout.
// If the daemon is killed, the next one unpauses the guest as soon as it finds it.
type throttle struct {
	meter    *meter
	near     atomic.Bool               // the guest has used most of what the present rule allows
	progress atomic.Pointer[time.Time] // when the other home last confirmed something
	paused   atomic.Int64              // total of all pauses, in nanoseconds
	dirty    atomic.Int64              // pages at the last poll

	mu       iolock.Mutex
	rule     *throttleRule // nil: the guest runs freely
	timer    *time.Timer
	since    time.Time // when the present pause began; zero: there is none
	polled   time.Time
	probedAt time.Time // when the polls last began in short steps
	probe    bool      // they do for the present rule
	lapsed   bool      // a pause has timed out, and nothing was confirmed since
}

// throttleRule says when a guest has to wait.
type throttleRule struct {
	guest hypervisor.Throttler
	// allowance returns how many dirty pages the guest may have now.
	allowance func() int
	// near, if set, is called once, when less than one part in nearShare of that is left.
	near    func()
	failed  func(what string, err error)
	poll    time.Duration
	timeout time.Duration

	// active, if set, is called once, when the guest has more than idlePages dirty pages.
	active    func()
	idlePages int
	// Those of counted that are set are called with the result of each poll.
	counted []func(dirty int)
}

const (
	// DefaultDirtyPoll is the default of Config.DirtyPoll, maxDirtyPoll the most that counts.
	DefaultDirtyPoll, maxDirtyPoll = 10 * time.Millisecond, 50 * time.Millisecond
	// nearShare is the margin for taking a checkpoint before the guest has to be paused. It is small, because a guest whose working set
	// does not fit spends the first part of each epoch on faults, and gets its work done in the last.
	nearShare = 8
	// Polls are between DirtyPoll / pollRange and DirtyPoll × pollRange apart.
	pollRange = 5
	// pagesPerPoll is what any guest is assumed to be able to dirty in a DirtyPoll: 3.4 GB/s. What it has done so far is no guide, and the
	// measured cost of a fault is only an upper bound.
	pagesPerPoll = 8192
	// The cost of a fault shows just after a cleaning. So polls then begin in short steps, though at most once in probeEvery.
	probeEvery, firstProbe = 2 * time.Second, 500 * time.Microsecond
)

// newRule returns a rule for the guest, or nil if it cannot be throttled.
func (c *copier) newRule(timeout time.Duration, allowance func() int, near func()) *throttleRule {
	if !c.canThrottle() {
		return nil
	}
	poll := min(cmp.Or(c.DirtyPoll, DefaultDirtyPoll), maxDirtyPoll)
	return &throttleRule{guest: c.memory.Throttler, allowance: allowance, near: near, failed: c.Env.Failed, poll: poll, timeout: timeout}
}

// confirmed notes that the other home has received more.
func (t *throttle) confirmed() {
	now := time.Now()
	t.progress.Store(&now)
}

// set replaces the rule, and applies it at once. nil lets the guest run.
func (t *throttle) set(r *throttleRule) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.timer != nil {
		t.timer.Stop()
	}
	if r == nil {
		t.unpause()
	}
	t.near.Store(false)
	if t.rule, t.lapsed = r, false; r != nil {
		if t.probe = t.meter.dirtying().cleanedAt.Sub(t.probedAt) > probeEvery; t.probe {
			t.probedAt = time.Now()
		}
		t.poll(r, r.poll)
	}
}

// bypass calls run, which unpauses the domain by other means. The next poll pauses it again if it has to.
func (t *throttle) bypass(run func() error) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.unpause()
	return run()
}

// poll applies the rule after an interval, and sets the timer for the next time. mu is held.
func (t *throttle) poll(r *throttleRule, interval time.Duration) {
	dirty, err := t.meter.count(r.guest, interval/4)
	if err != nil {
		r.failed("count the guest's dirty pages", err)
		t.unpause()
		return // the next rule tries again, and checkpoints are bounded without it
	}
	t.dirty.Store(int64(dirty))
	now, allowance := time.Now(), r.allowance()
	if dirty >= allowance-allowance/nearShare && !t.near.Swap(true) && r.near != nil {
		r.near()
	}
	if r.active != nil && dirty > r.idlePages {
		r.active()
		r.active = nil
	}
	for _, counted := range r.counted {
		if counted != nil {
			counted(dirty)
		}
	}
	confirmed := t.progress.Load()
	stalled := confirmed == nil || now.Sub(*confirmed) > r.timeout
	t.lapsed = stalled && (t.lapsed || !t.since.IsZero() && now.Sub(t.since) > r.timeout)
	if dirty >= allowance && !t.lapsed {
		t.pause()
	} else {
		t.unpause()
	}
	next := t.interval(r, allowance-dirty)
	t.timer = time.AfterFunc(next, func() {
		t.mu.Lock()
		defer t.mu.Unlock()
		if t.rule == r {
			t.poll(r, next)
		}
	})
}

// interval returns the time until the next poll: half of what the guest needs at least to dirty room more pages. mu is held.
func (t *throttle) interval(r *throttleRule, room int) time.Duration {
	known := t.meter.dirtying()
	next := min(max(r.poll*time.Duration(room/2)/pagesPerPoll, r.poll), r.poll*pollRange)
	switch {
	case t.lapsed:
	case known.fastest > 0:
		next = max(min(next, known.fastest*time.Duration(room/2)), r.poll/pollRange)
	case t.near.Load():
		next = r.poll / pollRange
	}
	if t.probe {
		next = min(next, max(time.Since(known.cleanedAt), firstProbe))
	}
	return next
}

func (t *throttle) pause() {
	if !t.since.IsZero() {
		t.count()
		return
	}
	err := t.rule.guest.Pause()
	if t.rule.failed("pause the guest", err); err == nil {
		t.since = time.Now()
		t.polled = t.since
		t.meter.setPaused(true)
	}
}

func (t *throttle) unpause() {
	if t.since.IsZero() {
		return
	}
	t.count()
	t.since = time.Time{}
	t.meter.setPaused(false)
	t.rule.failed("unpause the guest", t.rule.guest.Unpause())
}

// count adds the present pause up to now to the total.
func (t *throttle) count() {
	now := time.Now()
	t.paused.Add(int64(now.Sub(t.polled)))
	t.polled = now
}
