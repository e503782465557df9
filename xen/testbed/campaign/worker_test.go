package campaign_test

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"holdfast/xen/testbed/campaign"
)

// TestFound runs the failures that make explore has stored. Unlike in TestRegressions, steps may be refused.
func TestFound(t *testing.T) {
	if testing.Short() {
		t.Skip("make test-all runs them on the seeded runtime")
	}
	files, err := filepath.Glob("testdata/found/*.plan")
	require.NoError(t, err)
	require.NotEmpty(t, files)
	for _, file := range files {
		t.Run(strings.TrimSuffix(filepath.Base(file), ".plan"), func(t *testing.T) {
			text, err := os.ReadFile(file)
			require.NoError(t, err)
			p, err := campaign.Parse(file, string(text))
			require.NoError(t, err)
			passes(t, p, "bin/seeded/holdfast replay xen/testbed/campaign/"+file)
		})
	}
}

// fromTheMachine matches what a seed does not decide: the identities of files, and the folder if another run has the usual one.
var fromTheMachine = regexp.MustCompile(`\d+ born [\d.]+|holdfast-plan-\w+`)

func TestSeedDecidesTheTrace(t *testing.T) {
	if testing.Short() {
		t.Skip("make test-all runs it on the seeded runtime")
	}
	trace := func(seed uint64) string {
		seeded := runner
		seeded.Seed = seed
		result, trace, err := seeded.Run(t.Context(), campaign.Draw(2))
		require.NoError(t, err)
		require.NotEqual(t, campaign.RuleCrash, result.Rule, result.Text)
		if !result.Seeded {
			require.NotEqual(t, "1", os.Getenv("HOLDFAST_REQUIRE_TOOLS"), "the runtime is not seeded; make overlay says why")
			t.Skip("it needs the overlay of seededruntime, as in make test-all")
		}
		return fromTheMachine.ReplaceAllString(string(trace), "")
	}
	first := trace(1)
	require.Equal(t, first, trace(1))
	require.NotEqual(t, first, trace(2))
}
