package scenarios

import (
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"holdfast/faults"
	"holdfast/reports"
	"holdfast/scenarios/library"
	"holdfast/scenarios/script"
	"holdfast/sim"
)

// TestDestructiveMoveBreaksR13: the monitor notices a planned move that destroys its guest.
func TestDestructiveMoveBreaksR13(t *testing.T) {
	hidden := Options{Seed: 1, Prepare: func(w *sim.World) { w.Sabotage(sim.Sabotage{HideMovable: true}) }}
	for _, name := range []string{"maintain", "shutdown-shared", "shutdown-fail-back"} {
		t.Run(name, func(t *testing.T) {
			s, err := library.Get("migration/" + name)
			require.NoError(t, err)
			// The first daemon has been told already.
			restart := script.Action{Trigger: script.Trigger{Kind: script.TriggerAt}, Fault: faults.Fault{Kind: faults.KillDaemon, Member: faults.Named("a")}}
			s.Actions = slices.Insert(s.Actions, 0, restart)
			got, err := Attempt(t.Context(), s, hidden)
			require.NoError(t, err)
			require.True(t, slices.ContainsFunc(got.Failures, func(f reports.Failure) bool { return f.Rule == "R13" }), "%v", got.Failures)
		})
	}
}
