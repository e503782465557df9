package baseline

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"

	"holdfast/reports"
	"holdfast/scenarios"
	"holdfast/scenarios/script"
)

func TestScriptsAreCanonical(t *testing.T) {
	require.Len(t, List(), 6)
	for _, name := range List() {
		s, err := Get(name)
		require.NoError(t, err)
		require.Equal(t, "baseline-"+name, s.Name)
		text, err := files.ReadFile(name + ".hfs")
		require.NoError(t, err)
		require.Equal(t, script.Format(s), string(text), name)
	}
	_, err := Get("nothing")
	require.Error(t, err)
}

// What the peers are asked for, Holdfast's engine does on the simulator: no demand is beyond reach.
func TestTheEngineMeetsThem(t *testing.T) {
	for _, name := range List() {
		s, err := Get(name)
		require.NoError(t, err)
		result, err := scenarios.Run(context.Background(), s, scenarios.Options{Seed: 1})
		require.NoError(t, err)
		require.Equal(t, reports.Pass, result.Outcome, "%s: %+v", name, result.Failures)
	}
}

func TestFiftyClients(t *testing.T) {
	s, err := WithClients("power-loss-ft", 50)
	require.NoError(t, err)
	s, err = script.Parse("fifty.hfs", script.Format(s))
	require.NoError(t, err)
	require.Equal(t, 50, s.Clients[0].Count)
	result, err := scenarios.Run(t.Context(), s, scenarios.Options{Seed: 1})
	require.NoError(t, err)
	require.Equal(t, reports.Pass, result.Outcome, "%+v", result.Failures)
	for _, clients := range []int{-1, 65} {
		_, err = WithClients("power-loss-ft", clients)
		require.ErrorContains(t, err, "takes 1 to 64")
	}
}
