package checkpoint

import (
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"holdfast/xen/hypervisor"
)

// countedGuest has so many dirty pages, and counts pauses as Xen does.
type countedGuest struct {
	hypervisor.Throttler
	dirty, pauses atomic.Int32
}

func (g *countedGuest) Dirty() (int, error) { return int(g.dirty.Load()), nil }
func (g *countedGuest) Pause() error        { g.pauses.Add(1); return nil }
func (g *countedGuest) Unpause() error      { g.pauses.Add(-1); return nil }

func TestThrottle(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		th := throttle{meter: &meter{}}
		var guest countedGuest
		var near atomic.Int32
		after := func(d time.Duration, pauses int, why string) {
			time.Sleep(d)
			synctest.Wait()
			require.EqualValues(t, pauses, guest.pauses.Load(), why)
		}
		th.set(&throttleRule{
			guest: &guest, allowance: func() int { return 100 }, near: func() { near.Add(1) },
			failed: func(_ string, err error) { require.NoError(t, err) }, poll: DefaultDirtyPoll, timeout: time.Second,
		})
		guest.dirty.Store(87)
		after(time.Minute, 0, "below its allowance")
		require.Zero(t, near.Load())
		guest.dirty.Store(88)
		after(time.Minute, 0, "near it")
		require.EqualValues(t, 1, near.Load(), "the epoch is ended early, once")

		guest.dirty.Store(100)
		for range 10 {
			th.confirmed()
			after(time.Second/2, 1, "at its allowance, while the copy makes progress")
		}
		require.NoError(t, th.bypass(func() error {
			require.Zero(t, guest.pauses.Load())
			return nil
		}))
		after(DefaultDirtyPoll, 1, "again after somebody else let it run")
		after(2*time.Second, 0, "the copy is stalled")
		after(time.Minute, 0, "and stays so")
		th.confirmed()
		after(DefaultDirtyPoll, 1, "it makes progress again")
		th.set(nil)
		after(time.Minute, 0, "without a rule")
		require.InDelta(t, 6*time.Second, th.paused.Load(), float64(100*time.Millisecond))
	})
}
