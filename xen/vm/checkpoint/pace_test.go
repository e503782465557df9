package checkpoint

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

func TestBusyGuestGetsItsTurnBeforeACheckpoint(t *testing.T) {
	const ms = time.Millisecond
	for name, tc := range map[string]struct {
		pause, commit time.Duration
		meanwhile     runState      // while the checkpoint travels
		work          time.Duration // that the guest has afterwards
		near          bool
		want          time.Duration
	}{
		"nothing to do":             {pause: 40 * ms, commit: 120 * ms, meanwhile: blocked},
		"a batch of requests":       {pause: 40 * ms, commit: 120 * ms, meanwhile: blocked, work: 45 * ms, want: 60 * ms},
		"a processor for both":      {pause: 40 * ms, commit: 120 * ms, meanwhile: preempted, work: time.Hour, want: 160 * ms},
		"a processor of its own":    {pause: 40 * ms, commit: 120 * ms, meanwhile: running, work: time.Hour},
		"replies wait only so long": {pause: time.Second, commit: 9 * time.Second, meanwhile: preempted, work: time.Hour, want: longestTurn},
		"near the limit":            {pause: 40 * ms, commit: 120 * ms, meanwhile: preempted, work: time.Hour, near: true},
		"less than a millisecond":   {pause: ms / 2, meanwhile: running, work: time.Hour, want: ms / 2},
		"too short to wait for":     {pause: leastTurn / 2, meanwhile: running, work: time.Hour},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				g := &modelGuest{work: time.Microsecond, state: preempted}
				c := metered(t, g)
				c.awaitTurn()
				c.meter.setPaused(true)
				time.Sleep(tc.pause)
				g.set(tc.meanwhile)
				c.meter.setPaused(false)
				c.pace.open = true
				time.Sleep(tc.commit)
				total, _ := c.meter.measure()
				c.pace.released(total)
				if tc.work > 0 {
					g.set(running)
					defer time.AfterFunc(tc.work, func() { g.set(blocked) }).Stop()
				}
				c.throttle.near.Store(tc.near)
				began := time.Now()
				c.awaitTurn()
				require.Equal(t, tc.want, time.Since(began))
			})
		})
	}
}

// streamingGuest sends a byte in each microsecond, until its burst ends.
type streamingGuest struct {
	recordedGuest
	began time.Time
	burst time.Duration
}

func (g *streamingGuest) Streamed() uint64 {
	return uint64(min(time.Since(g.began), g.burst).Microseconds())
}

func TestCheckpointWaitsForTheEndOfABurst(t *testing.T) {
	const ms = time.Millisecond
	for name, tc := range map[string]struct {
		owed, burst, want time.Duration
		near              bool
	}{
		"no stream":                 {owed: 80 * ms},
		"a burst":                   {owed: 80 * ms, burst: 36 * ms, want: 50 * ms},
		"a burst without an end":    {owed: 80 * ms, burst: time.Hour, want: burstTurns * 80 * ms},
		"replies wait only so long": {owed: 400 * ms, burst: time.Hour, want: longestTurn},
		"near the limit":            {owed: 80 * ms, burst: time.Hour, near: true},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := metered(t, &modelGuest{work: time.Microsecond, state: blocked})
				c.guest, c.pace.owed = &streamingGuest{began: time.Now().Add(-ms), burst: tc.burst}, tc.owed
				c.throttle.near.Store(tc.near)
				began := time.Now()
				c.awaitTurn()
				require.Equal(t, tc.want, time.Since(began))
			})
		})
	}
}

// A longer epoch spreads the cost of a hot set. For pages that are written once it only makes the next reply wait longer.
func TestEpochCostCountsOnlyWhatALongerEpochSaves(t *testing.T) {
	for name, tc := range map[string]struct{ workingSet, want int }{"hot set": {50_000, 50_000}, "stream": {1 << 30, 4096}} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				e := epochCost{unsure: 4096, perPage: time.Microsecond, fault: 2 * time.Microsecond, began: time.Now(), countedAt: time.Now()}
				var cost time.Duration
				for polls := range 100 {
					time.Sleep(10 * time.Millisecond)
					if told, news := e.update(min((polls+1)*2000, tc.workingSet)); news {
						cost = told
					}
				}
				require.InEpsilon(t, time.Duration(tc.want)*3*time.Microsecond, cost, 0.25)
			})
		})
	}
}
