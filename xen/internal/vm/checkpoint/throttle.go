package checkpoint

import (
	"cmp"
	"sync/atomic"
	"time"

	"holdfast/xen/hypervisor"
	"holdfast/xen/internal/base/iolock"
)

// throttle slows a guest that dirties its memory faster than it can be copied. It polls the number of dirty pages, and keeps the guest
// paused while a rule says that there are too many. The VM's worker sets the rule; polls run on a timer.
//
// No pause lasts forever. It ends with the rule, with the daemon, and when the other home has confirmed nothing for the rule's timeout.
// If the daemon is killed, the next one unpauses the guest as soon as it finds it.
type throttle struct {
	progress atomic.Pointer[time.Time] // when the other home last confirmed something
	paused   atomic.Int64              // total of all pauses, in nanoseconds
	dirty    atomic.Int64              // pages at the last poll

	mu     iolock.Mutex
	rule   *throttleRule // nil: the guest runs freely
	timer  *time.Timer
	since  time.Time // when the present pause began; zero: there is none
	polled time.Time
	busy   time.Time // when the guest was last near its allowance
	lapsed bool      // a pause has timed out, and nothing was confirmed since
}

// throttleRule says when a guest has to wait.
type throttleRule struct {
	guest hypervisor.Throttler
	// allowance returns how many dirty pages the guest may have now.
	allowance func() int
	// halfway, if set, is called once, when the guest has used half of that.
	halfway func()
	failed  func(what string, err error)
	poll    time.Duration
	timeout time.Duration

	// active, if set, is called once, when the guest has more than idlePages dirty pages.
	active    func()
	idlePages int
	// counted, if set, is called with the result of each poll.
	counted func(dirty int)
}

const (
	// DefaultDirtyPoll is the default of Config.DirtyPoll, maxDirtyPoll the most that counts.
	DefaultDirtyPoll, maxDirtyPoll = 10 * time.Millisecond, 50 * time.Millisecond
	// A guest that came near its allowance within busyFor is polled busyPolls times as often.
	busyFor, busyPolls = 5 * time.Second, 5
)

// newRule returns a rule for the guest, or nil if its hypervisor cannot throttle.
func (c *copier) newRule(timeout time.Duration, allowance func() int, halfway func()) *throttleRule {
	if c.memory == nil || c.memory.Throttler == nil {
		return nil
	}
	poll := min(cmp.Or(c.DirtyPoll, DefaultDirtyPoll), maxDirtyPoll)
	return &throttleRule{guest: c.memory.Throttler, allowance: allowance, halfway: halfway, failed: c.Env.Failed, poll: poll, timeout: timeout}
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
	if t.rule, t.lapsed = r, false; r != nil {
		t.poll(r)
	}
}

// bypass calls run, which unpauses the domain by other means. The next poll pauses it again if it has to.
func (t *throttle) bypass(run func() error) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.unpause()
	return run()
}

// poll applies the rule, and sets the timer for the next time. mu is held.
func (t *throttle) poll(r *throttleRule) {
	dirty, err := r.guest.Dirty()
	if err != nil {
		r.failed("count the guest's dirty pages", err)
		t.unpause()
		return // the next rule tries again, and checkpoints are bounded without it
	}
	t.dirty.Store(int64(dirty))
	now, allowance := time.Now(), r.allowance()
	if 2*dirty >= allowance {
		t.busy = now
		if r.halfway != nil {
			r.halfway()
			r.halfway = nil
		}
	}
	if r.active != nil && dirty > r.idlePages {
		r.active()
		r.active = nil
	}
	if r.counted != nil {
		r.counted(dirty)
	}
	confirmed := t.progress.Load()
	stalled := confirmed == nil || now.Sub(*confirmed) > r.timeout
	t.lapsed = stalled && (t.lapsed || !t.since.IsZero() && now.Sub(t.since) > r.timeout)
	if dirty >= allowance && !t.lapsed {
		t.pause()
	} else {
		t.unpause()
	}
	next := r.poll
	if now.Sub(t.busy) < busyFor && !t.lapsed {
		next /= busyPolls
	}
	t.timer = time.AfterFunc(next, func() {
		t.mu.Lock()
		defer t.mu.Unlock()
		if t.rule == r {
			t.poll(r)
		}
	})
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
	}
}

func (t *throttle) unpause() {
	if t.since.IsZero() {
		return
	}
	t.count()
	t.since = time.Time{}
	t.rule.failed("unpause the guest", t.rule.guest.Unpause())
}

// count adds the present pause up to now to the total.
func (t *throttle) count() {
	now := time.Now()
	t.paused.Add(int64(now.Sub(t.polled)))
	t.polled = now
}
