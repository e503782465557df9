package engine

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestHearing(t *testing.T) {
	const every, patience = 100 * time.Millisecond, 400 * time.Millisecond
	var h linkQuality
	beats := func(n int, silence time.Duration) {
		for range n {
			h.beat(silence, every, patience)
		}
	}
	beats(100, every+30*time.Millisecond)
	require.Zero(t, h.missed, "a little late is in time")
	beats(1, time.Hour)
	require.False(t, h.bad, "a long silence is one outage")
	beats(40, every)
	beats(7, 2*every)
	require.False(t, h.bad)
	beats(1, 2*every)
	require.True(t, h.bad, "every second one is lost")
	beats(10, every)
	require.True(t, h.bad, "some that come in a row prove nothing yet")
	beats(20, every)
	require.False(t, h.bad)
	beats(50, 0)
	require.False(t, h.bad, "copies, and what comes in a burst, count for nothing")
}
