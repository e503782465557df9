package backend

import (
	"sync"
	"time"

	"holdfast/engine/model"
)

// clock is a member's monotonic clock, as its engine reads it. It can jump, drift and stop.
type clock struct {
	mu       sync.Mutex
	skew     time.Duration // against the true time, as of since
	since    time.Time
	driftPPM int
	stopped  bool
}

// skewNow needs the mutex.
func (c *clock) skewNow() time.Duration {
	switch elapsed := time.Since(c.since); {
	case c.stopped:
		return c.skew - elapsed
	case c.driftPPM != 0:
		return c.skew + elapsed/time.Microsecond*time.Duration(c.driftPPM)/1000
	}
	return c.skew
}

// change applies a change from now on.
func (c *clock) change(change func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.skew, c.since = c.skewNow(), time.Now()
	change()
}

func (c *clock) jump(by time.Duration) { c.change(func() { c.skew += by }) }
func (c *clock) drift(ppm int)         { c.change(func() { c.driftPPM = ppm }) }
func (c *clock) stop(stopped bool)     { c.change(func() { c.stopped = stopped }) }

// reader returns the clock hook of a daemon that starts now. After a jump backwards it continues from its last reading.
func (c *clock) reader() func(uptime model.Time) model.Time {
	c.mu.Lock()
	defer c.mu.Unlock()
	offset, shown := -c.skewNow(), model.Time(0)
	return func(uptime model.Time) model.Time {
		c.mu.Lock()
		defer c.mu.Unlock()
		now := uptime.Add(c.skewNow() + offset)
		if shown.Sub(now) > time.Millisecond { // less is two goroutines that overtake each other
			offset += shown.Sub(now)
		}
		shown = max(shown, now)
		return shown
	}
}
