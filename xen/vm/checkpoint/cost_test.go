package checkpoint

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

func TestCostIsThatOfTheLastMinute(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var c cost
		status := func() (s Status) {
			c.fill(&s)
			return s
		}
		run := func(seconds, perSecond int, pause, throttled time.Duration) {
			for range seconds * perSecond {
				c.addCheckpoint(pause)
				c.addBytes(1000)
				c.addThrottled(throttled)
				time.Sleep(time.Second / time.Duration(perSecond))
			}
		}
		require.Zero(t, status())
		run(10, 10, 1234*time.Microsecond, 25*time.Millisecond)
		require.Equal(t, Status{Pause: 1200 * time.Microsecond, CheckpointsPerSecond: 10, BytesPerSecond: 10_000, ThrottledShare: 0.25}, status())
		run(10, 2, time.Second, 0)
		require.Equal(t, Status{Pause: 1200 * time.Microsecond, CheckpointsPerSecond: 6, BytesPerSecond: 6000, ThrottledShare: 0.125}, status())
		run(60, 2, 30*time.Millisecond, 0)
		require.Equal(t, Status{Pause: 30 * time.Millisecond, CheckpointsPerSecond: 2, BytesPerSecond: 2000}, status())
		time.Sleep(costWindow)
		require.Zero(t, status())
		require.Empty(t, c.pauses)
	})
}
