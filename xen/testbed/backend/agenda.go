package backend

import (
	"context"
	"slices"
	"sort"
	"sync"
	"time"

	"holdfast/engine/model"
)

// agenda is the pool's clock and what is due on it. Any goroutine may add calls, and the one in Run makes them.
type agenda struct {
	began time.Time
	added chan struct{}

	mu    sync.Mutex
	calls []call // by time, then in the order in which they were added
}

type call struct {
	at model.Time
	do func()
}

func newAgenda() *agenda { return &agenda{began: time.Now(), added: make(chan struct{}, 1)} }

// Now implements scenarios.Pool.
func (a *agenda) Now() model.Time { return model.Time(time.Since(a.began)) }

// At implements scenarios.Pool.
func (a *agenda) At(t model.Time, do func()) {
	a.mu.Lock()
	defer a.mu.Unlock()
	i := sort.Search(len(a.calls), func(i int) bool { return a.calls[i].at > t })
	a.calls = slices.Insert(a.calls, i, call{t, do})
	select {
	case a.added <- struct{}{}:
	default:
	}
}

func (a *agenda) after(d time.Duration, do func()) { a.At(a.Now().Add(d), do) }

// await has Run call do, and waits for that. It returns false if ctx ends first; do may still be called then.
func (a *agenda) await(ctx context.Context, do func()) bool {
	done := make(chan struct{})
	a.after(0, func() {
		defer close(done)
		do()
	})
	select {
	case <-done:
		return true
	case <-ctx.Done():
		return false
	}
}

// run makes the calls that are due until a time.
func (a *agenda) run(until model.Time) {
	timer := time.NewTimer(0)
	defer timer.Stop()
	for {
		do, wake := a.next(until)
		switch {
		case do != nil:
			do()
		case a.Now() >= until && wake == until:
			return
		default:
			timer.Reset(wake.Sub(a.Now()))
			select {
			case <-timer.C:
			case <-a.added:
			}
		}
	}
}

// next removes and returns a call that is due, or else returns when to look again.
func (a *agenda) next(until model.Time) (do func(), wake model.Time) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if len(a.calls) == 0 || a.calls[0].at > until {
		return nil, until
	}
	first := a.calls[0]
	if first.at > a.Now() {
		return nil, first.at
	}
	a.calls = slices.Delete(a.calls, 0, 1)
	return first.do, 0
}

// sleep waits outside Run. It returns false if ctx ends first.
func sleep(ctx context.Context, d time.Duration) bool {
	select {
	case <-time.After(d):
		return true
	case <-ctx.Done():
		return false
	}
}
