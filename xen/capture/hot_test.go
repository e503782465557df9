package capture

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

func TestDirtyLogIsKeptOnlyForASeriesOfSmallCheckpoints(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var h hotPages
		require.False(t, h.keep(true, 1), "the first checkpoint")
		for range 2 {
			for range longestSeries {
				time.Sleep(longestHotEpoch)
				require.True(t, h.keep(true, mostHotPages))
			}
			require.False(t, h.keep(true, 1), "the series is over")
		}
		require.False(t, h.keep(true, mostHotPages+1), "a large checkpoint")
		require.False(t, h.keep(false, 1), "the memory map is changing")

		h.throttled.Store(true)
		require.False(t, h.keep(true, 1), "the guest would stay paused for pages that the twin has")
		require.True(t, h.keep(true, 1))

		time.Sleep(longestHotEpoch + time.Nanosecond)
		require.False(t, h.keep(true, 1), "the guest has calmed down")
	})
}
