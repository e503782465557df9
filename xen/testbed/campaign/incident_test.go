package campaign_test

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"holdfast/xen/testbed/campaign"
)

func TestSampleOfSilentFaults(t *testing.T) {
	if testing.Short() {
		t.Skip("it is for the run without the race detector")
	}
	// Each new episode changes the plans of all seeds, and a plan skips the step if its pool is not redundant.
	for seed, reported := uint64(1), 0; reported < 2; seed++ {
		require.Less(t, seed, uint64(300), "too few plans get as far as a report")
		if p := campaign.Draw(seed); strings.Contains(p.String(), "\nexpect-report") {
			result, trace, err := runner.Run(t.Context(), p)
			require.NoError(t, err)
			require.Empty(t, result.Rule, "%s\n%s\nholdfast campaign show %d --backend daemon", trace, result.Text, seed)
			reported += min(result.Done["expect-report"], 1)
		}
	}
}

// In these plans, a canary misleads a sensor or harms a guest behind the back of the checks.
func TestMishandledSilentFaultsAreFound(t *testing.T) {
	const pool = "pool a b c\ndefine db a vol1\na$ protect db ha --from db.cfg --boot --second b\nawait-rest\n"
	for want, steps := range map[string]string{
		"says REDUNDANT, although":        "canary-toolstack b works\nhang-toolstack b\nexpect-report",
		"said REDUNDANT, but after":       "canary-toolstack b works\nhang-toolstack b\nprobe a",
		"does not report in time":         "canary-toolstack c works\nhang-toolstack c\nexpect-report",
		"blames a component that works":   "hang-toolstack b\ncanary-toolstack a fails\nexpect-report",
		"after its only fault ended":      "hang-toolstack b\ncanary-toolstack b fails\nexpect-recovery",
		"does not answer after one fault": "canary-no-guests a\ncanary-no-guests b\nkill-qemu db a emulated\nexpect-report",
		"boots without cause":             "lose-packets\ncanary-crash db\nwait 5s",
		"is redirected without cause":     "lose-packets\ncanary-cut-lan a\nwait 10s",
	} {
		t.Run(want, func(t *testing.T) {
			t.Parallel()
			p, err := campaign.Parse(want, pool+steps)
			require.NoError(t, err)
			result, trace, err := runner.Run(t.Context(), p)
			require.NoError(t, err)
			require.Contains(t, result.Text, want, "%s", trace)
		})
	}
}
