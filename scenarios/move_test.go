package scenarios

import (
	"fmt"
	"slices"
	"testing"
	"time"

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

// TestFailBackWithShutdownIsInterrupted strikes before, during and after the guest's shutdown.
func TestFailBackWithShutdownIsInterrupted(t *testing.T) {
	const text = `scenario interrupted
purpose "A fail-back loses nothing."
host a
host b
host c
vm db level ha service log on a second b dr c rpo 1s moves shutdown
clients db count 1 rate 20/s keys 2
tune rehome-after 377ms
at 2s power-off a
at 2s power-off b
at 3s override c declare-dead a
at 3.5s fail-over db on c
at 4s power-on a
at 4s power-on b
at 9s fail-back db on c
at %v %s
run 14s
expect converged within 20s
`
	for _, fault := range []string{"power-off a for 3s", "kill-daemon c", "override c declare-dead b"} {
		for _, ms := range []time.Duration{8300, 9001, 9150, 9302, 9310} {
			s, err := script.Parse("interrupted", fmt.Sprintf(text, ms*time.Millisecond, fault))
			require.NoError(t, err)
			got := attempt(s, 1)
			require.Equal(t, reports.Pass, got.Outcome, "%s at %d ms: %v", fault, ms, got.Failures)
		}
	}
}
