package marks_test

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"

	"holdfast/scenarios"
	"holdfast/scenarios/campaign/marks"
	"holdfast/scenarios/library"
	"holdfast/scenarios/script"
)

// TestMarks: each fault counts at the stage at which it struck.
func TestMarks(t *testing.T) {
	const pool = "host a\nhost b\nwitness w\nvm db level ft service log on a\nclients db count 3 rate 60/s keys 6\n"
	for name, c := range map[string]struct {
		body string
		want []string
	}{
		"a calm run":       {"run 3s\n", nil},
		"in a checkpoint":  {"when db stage sealed after 1s power-off a for 2s\nrun 6s\n", []string{"sealed-power"}},
		"between two":      {"when db stage released after 1s power-off a for 2s\nrun 6s\n", nil},
		"at a decision":    {"at 1s power-off a for 3s\nwhen db stage promote-proposed freeze b for 1s\nrun 9s\nexpect state-lost(db)\n", []string{"promotion-freeze"}},
		"of somebody else": {"when db stage sealed after 1s power-off w for 2s\nrun 6s\n", nil},
	} {
		t.Run(name, func(t *testing.T) {
			s, err := script.Parse("test", "scenario test\npurpose \"A rare situation.\"\n"+pool+c.body)
			require.NoError(t, err)
			got := reached(t, s, 1)
			require.Subset(t, got, c.want)
			if c.want == nil {
				require.Empty(t, got)
			}
		})
	}
}

// TestOverlapScripts: the library's scripts about overlapping epochs reach the situation that they describe.
func TestOverlapScripts(t *testing.T) {
	for name, want := range map[string]string{
		"ft/overlap-power-loss":     "overlapped-power",
		"ft/overlap-secondary-lost": "overlapped-power",
		"ft/overlap-links-cut":      "overlapped-cut",
		"ft/overlap-migrate":        "overlapped-capture",
		"dr/overlap-promoted":       "overlapped-power",
	} {
		t.Run(name, func(t *testing.T) {
			s, err := library.Get(name)
			require.NoError(t, err)
			require.Contains(t, reached(t, s, 1), want)
			require.NotContains(t, reached(t, s, 8), "overlapped-capture", "the setting is off")
		})
	}
}

func TestNoOverlapWithOneMark(t *testing.T) {
	s, err := library.Get("ft/overlap-links-cut")
	require.NoError(t, err)
	require.NotContains(t, reached(t, s, 7), "overlapped-capture", "the primary's plug holds one mark")
	require.Contains(t, reached(t, s, 15), "overlapped-capture", "the secondary's plug does not matter")
}

// reached runs a script, and returns the names of the marks that it reached.
func reached(t *testing.T, s *script.Script, seed uint64) (names []string) {
	watch := marks.New(s)
	_, err := scenarios.Run(context.Background(), s, scenarios.Options{Seed: seed, Watch: watch})
	require.NoError(t, err)
	for i, n := range watch.Counts() {
		if n > 0 {
			names = append(names, marks.All()[i].Name)
		}
	}
	return names
}
