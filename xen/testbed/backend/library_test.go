package backend

import (
	"bytes"
	"flag"
	"fmt"
	"os"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"holdfast/reports"
	"holdfast/scenarios"
	"holdfast/scenarios/library"
	"holdfast/scenarios/script"
)

var (
	seed    = flag.Uint64("seed", 1, "seed of the scripts")
	showLog = flag.Bool("log", false, "print the daemons' logs of scripts that pass, too")
)

// sample is what -short always runs.
var sample = []string{
	"ft/bank-power-loss", "ha/bank-power-loss", "ft/daemon-crash-between-effects", "ft/freeze-long", "kind/disk-hang-restart", "operator/migrate-ft",
}

// run runs a script in virtual time, and returns its result and the daemons' logs.
func run(t *testing.T, s *script.Script) (result *reports.Scenario, log string) {
	t.Helper()
	var trace bytes.Buffer
	synctest.Test(t, func(t *testing.T) {
		var err error
		result, err = Daemons{}.Run(t.Context(), s, scenarios.Options{Seed: *seed, Trace: &trace})
		require.NoError(t, err)
		time.Sleep(time.Minute) // a goroutine of a killed daemon may wait for a timer; one that is still there then has leaked
	})
	return result, trace.String()
}

// chosen returns the whole library, or with -short the sample. HOLDFAST_SAMPLE=I/N adds every Nth script to that, from number I on.
func chosen(t *testing.T) []string {
	all := library.List()
	if !testing.Short() {
		return all
	}
	require.Subset(t, all, sample)
	names := slices.Clone(sample)
	if share := os.Getenv("HOLDFAST_SAMPLE"); share != "" {
		var first, step uint
		_, err := fmt.Sscanf(share, "%d/%d", &first, &step)
		require.True(t, err == nil && step > 0, "HOLDFAST_SAMPLE is %q, and must be like 3/16", share)
		for i := first % step; i < uint(len(all)); i += step {
			if !slices.Contains(sample, all[i]) {
				names = append(names, all[i])
			}
		}
	}
	return names
}

func TestLibrary(t *testing.T) {
	for _, name := range chosen(t) {
		s, err := library.Get(name)
		require.NoError(t, err)
		t.Run(s.Name, func(t *testing.T) {
			if err := (Daemons{}).Supports(s); err != nil {
				t.Skip(err)
			}
			t.Parallel()
			result, log := run(t, s)
			if result.Outcome != reports.Pass || *showLog {
				t.Log("\n" + log)
			}
			require.Equal(t, reports.Pass, result.Outcome, "%v", result.Failures)
		})
	}
}
