package guest

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"holdfast/xen/core/node"
)

func TestOnlyALastingSlowdownCounts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var s slowdown
		// run returns how often the verdict has changed.
		run := func(d time.Duration, share float64) (changes int) {
			for range d / node.PollInterval {
				before := s.slow()
				time.Sleep(node.PollInterval)
				if s.sample(share); s.slow() != before {
					changes++
				}
			}
			return changes
		}
		require.Zero(t, run(time.Hour, 0), "not measured")
		require.Zero(t, run(30*time.Second, 0.05), "a burst")
		require.Zero(t, run(time.Hour, 0.55))

		changes := 0
		for range 10 {
			changes += run(2*time.Minute, 0.2) + run(5*time.Minute, 1)
		}
		require.Equal(t, 1, changes, "a job that recurs")
		require.True(t, s.slow())

		require.Equal(t, 1, run(slowHold, 1))
		require.False(t, s.slow())
	})
}
