package campaign_test

import (
	"cmp"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"holdfast/xen/testbed/campaign"
)

// TestRegressions runs the stored plans. HOLDFAST_PLANS is a pattern for other files to run, and HOLDFAST_TRACES a folder that gets the
// traces, which are otherwise printed on failure.
func TestRegressions(t *testing.T) {
	if testing.Short() {
		t.Skip("they are for the run without the race detector")
	}
	files, err := filepath.Glob(cmp.Or(os.Getenv("HOLDFAST_PLANS"), "testdata/*.plan"))
	require.NoError(t, err)
	require.NotEmpty(t, files)
	for _, file := range files {
		name := strings.TrimSuffix(filepath.Base(file), ".plan")
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			text, err := os.ReadFile(file)
			require.NoError(t, err)
			p, err := campaign.Parse(file, string(text))
			require.NoError(t, err)
			result, trace, err := runner.Run(t.Context(), p)
			require.NoError(t, err)
			if result.Rule != "" {
				t.Errorf("%s: %s", result.Rule, result.Text)
			} else {
				checkSteps(t, string(text), p, result)
				checkTrace(t, string(text), string(trace))
			}
			if folder := os.Getenv("HOLDFAST_TRACES"); folder != "" {
				require.NoError(t, os.WriteFile(filepath.Join(folder, name+".txt"), trace, 0o600))
			} else if t.Failed() {
				path, err := filepath.Abs(file)
				require.NoError(t, err)
				t.Logf("%s\nholdfast replay %s\nholdfast reduce %[2]s", trace, path)
			}
		})
	}
}

// checkSteps keeps a plan from passing by doing nothing. Each kind of step in it has to succeed at least once, unless a comment such as
// "# refused: holdfast start" says that it never may.
func checkSteps(t *testing.T, text string, p *campaign.Plan, result campaign.Result) {
	for _, s := range p.Steps {
		refused := strings.Contains(text, "# refused: "+s.Kind()+"\n")
		assert.Equal(t, refused, result.Done[s.Kind()] == 0, "whether %q was refused or skipped", s)
	}
}

var traceAssertion = regexp.MustCompile(`(?m)^# (never|somewhere|at most (\d+)): (.*)$`)

// checkTrace checks the comments of a plan that say how often a regular expression may match its trace.
func checkTrace(t *testing.T, text, trace string) {
	for _, assertion := range traceAssertion.FindAllStringSubmatch(text, -1) {
		pattern, err := regexp.Compile(assertion[3])
		require.NoError(t, err)
		found := pattern.FindAllString(trace, -1)
		if assertion[1] == "somewhere" {
			assert.NotEmpty(t, found, assertion[0])
			continue
		}
		limit, _ := strconv.Atoi(assertion[2]) // "never" has no number, and means 0
		assert.LessOrEqual(t, len(found), limit, "%s\nfound %q", assertion[0], found)
	}
}
