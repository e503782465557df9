//go:build planted

package backend

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"holdfast/engine/planted"
	"holdfast/reports"
	"holdfast/scenarios"
	"holdfast/scenarios/library"
)

// catch names the library script that finds each of the daemon's planted bugs, and the checks of which one must fail.
var catch = map[planted.Bug]struct {
	script string
	checks []string
}{
	planted.DaemonReleasesEarly: {"ft/isolated-after-release", []string{"history", "R3"}},
	planted.DaemonWrongEpoch:    {"disk/ft-busy-power-loss", []string{"R6"}},
	planted.DaemonSkipsFlush:    {"disk/ha-both-lost-unflushed", []string{"history"}},
}

// plantedSeeds bounds the search for a bug. About every second run finds the most elusive one, and scheduling is not deterministic.
const plantedSeeds = 60

// TestPlantedBugs plants each of the daemon's bugs, and demands a safety verdict from its script. TestLibrary runs the same scripts without
// them. HOLDFAST_BUGS, names with commas, leaves all other bugs out. HOLDFAST_TABLES names a folder for the table of what found them.
func TestPlantedBugs(t *testing.T) {
	only := os.Getenv("HOLDFAST_BUGS")
	table := "\n| bug in the daemon | breaks | script | which names | seeds |\n|---|---|---|---|---|\n"
	for _, bug := range planted.InDaemon() {
		if slices.Contains(bug.Rules(), "R11") || slices.Contains(bug.Rules(), "R12") { // campaigns on daemons check these
			continue
		}
		if only != "" && !slices.Contains(strings.Split(only, ","), bug.String()) {
			continue
		}
		t.Run(bug.String(), func(t *testing.T) {
			check, seeds := hunt(t, bug)
			table += fmt.Sprintf("| %s | %s | %s | %s | %d |\n", bug, strings.Join(bug.Rules(), ", "), catch[bug].script, check, seeds)
		})
	}
	t.Log(table)
	if folder := os.Getenv("HOLDFAST_TABLES"); folder != "" {
		require.NoError(t, os.WriteFile(filepath.Join(folder, "planted-daemon.md"), []byte(table), 0o644))
	}
}

// hunt returns the check that found a bug, and how many seeds that took.
func hunt(t *testing.T, bug planted.Bug) (check string, seeds uint64) {
	s, err := library.Get(catch[bug].script)
	require.NoError(t, err)
	planted.Plant(bug)
	defer planted.Plant(planted.None)
	for seeds = 1; seeds <= plantedSeeds; seeds++ {
		var result *reports.Scenario
		synctest.Test(t, func(t *testing.T) {
			result, err = Daemons{}.Run(t.Context(), s, scenarios.Options{Seed: seeds})
		})
		require.NoError(t, err)
		for _, f := range result.Failures {
			if slices.Contains(catch[bug].checks, f.Rule) {
				require.Equal(t, reports.Safety, result.Outcome)
				t.Log(f.Text)
				return f.Rule, seeds
			}
		}
	}
	t.Fatalf("%s does not find %v within %d seeds", catch[bug].script, bug, plantedSeeds)
	return "", 0
}
