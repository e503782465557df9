package scenarios

import (
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"holdfast/reports"
	"holdfast/scenarios/library"
	"holdfast/sim"
)

// TestWriteThroughGuestNeverFlushes: the scripts with such a guest lose acknowledged writes as soon as its writes stay
// in the hosts' caches. A guest that flushes loses nothing then.
func TestWriteThroughGuestNeverFlushes(t *testing.T) {
	cached := Options{Seed: 1, Prepare: func(w *sim.World) { w.Sabotage(sim.Sabotage{CacheWriteThrough: true}) }}
	for _, level := range []string{"none", "restart", "ha", "ft"} {
		t.Run(level, func(t *testing.T) {
			s, err := library.Get("disk/" + level + "-write-through-both-lost")
			require.NoError(t, err)
			got, err := Attempt(t.Context(), s, cached)
			require.NoError(t, err)
			lost := slices.ContainsFunc(got.Failures, func(f reports.Failure) bool { return f.Rule == "history" })
			require.True(t, lost, "%v", got.Failures)

			s.VMs[0].WriteThrough = false
			got, err = Attempt(t.Context(), s, cached)
			require.NoError(t, err)
			require.Equal(t, reports.Pass, got.Outcome, "%v", got.Failures)
		})
	}
}
