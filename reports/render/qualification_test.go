package render

import (
	"testing"

	"github.com/stretchr/testify/require"

	"holdfast/reports"
)

func TestHostsWhoseGuestDidNotRecoverAreNotCalledSafe(t *testing.T) {
	run := &reports.Run{Backend: "hosts a and b", Qualification: &reports.Qualification{}, Scenarios: []reports.Scenario{{Outcome: reports.Liveness}}}
	run.Totals = reports.Summarize(run.Scenarios)
	require.Equal(t, "A guest did not recover on these hosts.", conclude(run).Headline)
}
