package vm

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestWaitDoublesAfterLongLiveAttempts(t *testing.T) {
	v := homes(1, 2)
	n := v.n()
	for i := range maxTroubles {
		v.move.beginLive(2)
		n.now = n.now.Add(time.Hour)
		v.move.endLive(true)
		n.now = n.now.Add(settings.Timing.RepairEvery<<i - 1)
		require.True(t, v.move.rests())
		n.now++
		require.False(t, v.move.rests())
	}
}
