package guestnet

import (
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"
)

func TestLatencyIsCloseToTheExactPercentiles(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		waits := rapid.SliceOfN(rapid.Int64Range(int64(100*time.Microsecond), int64(time.Minute)), 1, 300).Draw(t, "waits")
		var w latencyWindow
		now := time.Unix(1e9, 0)
		for _, wait := range waits {
			now = now.Add(150 * time.Millisecond)
			w.add(now, time.Duration(wait))
		}
		slices.Sort(waits)
		got := w.latency(now)
		require.InEpsilon(t, waits[(len(waits)*50+99)/100-1], int64(got.P50), 0.06)
		require.InEpsilon(t, waits[(len(waits)*99+99)/100-1], int64(got.P99), 0.06)
	})
}

func TestLatencyCoversTheLastMinute(t *testing.T) {
	var w latencyWindow
	now := time.Unix(1e9, 0)
	require.Zero(t, w.latency(now))

	w.add(now, time.Hour)
	require.Greater(t, w.latency(now.Add(59*time.Second)).P50, time.Minute)
	for range 200 {
		now = now.Add(time.Second)
		w.add(now, 1024*time.Microsecond)
	}
	require.Equal(t, Latency{P50: 1024 * time.Microsecond, P99: 1024 * time.Microsecond}, w.latency(now))
	require.Zero(t, w.latency(now.Add(time.Minute)))
}
