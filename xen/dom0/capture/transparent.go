package capture

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"holdfast/xen/dom0/gueststate/transparent"
	"holdfast/xen/hypervisor"
	"holdfast/xen/hypervisor/state"
)

// inspector checks and describes a guest that was stopped from outside: transparent.Source.
type inspector interface {
	Ready() error
	Verifying() bool
	NewTwin()
	Inspect(context []byte) error
	Snapshot() error
	Frames(frames []state.Frame) ([]state.Frame, error)
	Patch(replace func(f state.Frame, page []byte))
	UsedStore() bool
	Encode() []byte
	Close() error
}

// freezer stops a guest's processors without its help.
type freezer interface {
	// freeze returns when they stand still; after an error they run.
	freeze(ctx context.Context) error
	thaw() error
	// handOver precedes each cooperative stop.
	handOver() error
}

const (
	// A guest that is in the middle of something runs for retryFirst before it is stopped again, and each time a little longer.
	retryFirst, retryLast = 50 * time.Microsecond, 5 * time.Millisecond
	// drainTime is how long it stays stopped for a backend. It may have been stopped just before it would have notified that.
	drainTime, drainPoll = 20 * time.Millisecond, 20 * time.Microsecond
	// The attempts for one checkpoint end when there have been leastAttempts, and they have taken attemptsTime.
	leastAttempts, attemptsTime = 100, time.Second
	// fallbackTime is how long checkpoints are cooperative after a transparent one has failed.
	fallbackTime = 10 * time.Second
)

// errStuck is wrapped when a guest may still be stopped from outside. It must not be taken for one that has suspended itself.
var errStuck = errors.New("the guest cannot be resumed after an attempt to stop it")

// unnoticed stops a guest at a moment from which it can resume elsewhere without its help.
type unnoticed struct {
	freezer
	source inspector
	// context reads the guest's HVM context.
	context func() ([]byte, error)

	allowed  bool
	stopped  []byte // the context of the guest, while it is stopped in this way
	failure  error  // of the last attempt
	retryAt  time.Time
	attempts int // for the last checkpoint
}

// stop returns nil when the guest is stopped. Otherwise the error is why it has to suspend itself, and it runs, unless that is errStuck.
func (u *unnoticed) stop(ctx context.Context) error {
	if err := u.source.Ready(); err != nil && !errors.Is(err, transparent.ErrBusy) {
		return err
	}
	if time.Now().Before(u.retryAt) {
		return u.failure
	}
	began := time.Now()
	for run := retryFirst; ; run = min(run+run/4, retryLast) {
		u.attempts++
		if u.failure = u.attempt(ctx); u.failure == nil {
			return nil
		}
		if errors.Is(u.failure, errStuck) {
			return u.failure
		}
		passing := errors.Is(u.failure, transparent.ErrBusy) || errors.Is(u.failure, transparent.ErrDraining)
		if !passing || ctx.Err() != nil || u.attempts >= leastAttempts && time.Since(began) >= attemptsTime {
			u.retryAt = time.Now().Add(fallbackTime)
			return u.failure
		}
		time.Sleep(run)
	}
}

func (u *unnoticed) attempt(ctx context.Context) error {
	if err := u.source.Ready(); err != nil {
		return err
	}
	if err := u.freeze(ctx); err != nil {
		return err
	}
	context, err := u.context()
	if err == nil {
		err = u.source.Inspect(context)
	}
	if err == nil {
		err = u.snapshot()
	}
	if err != nil {
		return thawAfter(u.freezer, err)
	}
	u.stopped = context
	return nil
}

// thawAfter lets the guest run after an attempt has failed, and returns that failure.
func thawAfter(f freezer, failure error) error {
	if err := f.thaw(); err != nil {
		return fmt.Errorf("%w: %w", errStuck, err)
	}
	return failure
}

func (u *unnoticed) snapshot() error {
	for began := time.Now(); ; time.Sleep(drainPoll) {
		if err := u.source.Snapshot(); !errors.Is(err, transparent.ErrDraining) || time.Since(began) > drainTime {
			return err
		}
	}
}

func (u *unnoticed) resume() error {
	u.stopped = nil
	return u.thaw()
}

// AllowTransparent implements hypervisor.TransparentSource.
func (g *Guest) AllowTransparent(allow bool) {
	if g.unnoticed.allowed = allow; allow && g.hasDrivers() {
		_ = g.unnoticed.source.Ready() // begins the verification; Stop reports its result
	}
}

// Verifying implements hypervisor.TransparentSource.
func (g *Guest) Verifying() bool { return g.unnoticed.allowed && g.unnoticed.source.Verifying() }

// Method implements hypervisor.TransparentSource.
func (g *Guest) Method() (hypervisor.Method, string) { return g.method, g.reason }

// Attempts implements hypervisor.AttemptCounter.
func (g *Guest) Attempts() int { return g.unnoticed.attempts }

// hasDrivers is true in case of doubt, which the next hypercall reports.
func (g *Guest) hasDrivers() bool {
	drivers, err := g.xen.HasDrivers(g.domain)
	return drivers || err != nil
}

// stop chooses the method for one checkpoint.
func (g *Guest) stop(ctx context.Context) error {
	u := &g.unnoticed
	u.attempts = 0
	u.stopped, g.method, g.reason = nil, hypervisor.Cooperative, "" // Domain.Run resumes a guest behind the Source's back
	if g.reuser != nil {
		g.reuser.reused = false
	}
	if g.model != nil && !g.hasDrivers() {
		g.method = hypervisor.Transparent
	} else if u.allowed {
		err := u.stop(ctx)
		if err == nil {
			g.method = hypervisor.Transparent
			return g.stopDevices()
		}
		if g.reason = err.Error(); errors.Is(err, errStuck) {
			return err
		}
	}
	if err := u.handOver(); err != nil {
		return err
	}
	return g.halt.Stop(ctx)
}

// stopDevices completes a transparent stop.
func (g *Guest) stopDevices() (err error) {
	if g.model != nil && !g.modelRuns() {
		err = g.reuser.stopModel()
	}
	if err == nil {
		err = g.markUnlogged()
	}
	if err != nil {
		return errors.Join(err, g.resume())
	}
	return nil
}

// markUnlogged adds the pages that Xen and the backends write to without a trace in the dirty log.
func (g *Guest) markUnlogged() (err error) {
	before := len(g.marked)
	g.marked, err = g.unnoticed.source.Frames(g.marked)
	beyond := func(f state.Frame) bool { return uint64(f) >= g.physmap.End() } // the guest chooses the frames of its grants
	g.marked = g.marked[:before+len(slices.DeleteFunc(g.marked[before:], beyond))]
	return err
}

func (g *Guest) resume() error {
	if g.unnoticed.stopped == nil {
		return g.halt.Resume()
	}
	if g.model != nil && !g.modelRuns() {
		if err := g.model.Continue(); err != nil {
			return err // a guest whose devices stand still must not run
		}
	}
	return g.unnoticed.resume()
}

// patchPages replaces rings and event queues among the pages from first on, which are those of g.present.
func (g *Guest) patchPages(pages *state.Pages, first int) (err error) {
	g.unnoticed.source.Patch(func(f state.Frame, page []byte) {
		if i, found := slices.BinarySearch(g.present, f); found {
			copy(pages.Page(first+i), page)
		} else {
			err = fmt.Errorf("domain %d: its frame %#x has a ring or events, but is not RAM", g.domain, f)
		}
	})
	return err
}
