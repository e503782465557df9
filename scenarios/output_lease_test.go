package scenarios_test

import (
	"os"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"holdfast/faults"
	"holdfast/scenarios"
	"holdfast/scenarios/campaign/contract"
	"holdfast/scenarios/campaign/swarm"
	"holdfast/scenarios/library"
	"holdfast/scenarios/script"
)

// withLease returns the script with leases of so many halves of its failure detection time, or nil if no VM of it could have one.
// The daemon takes one half. With more, only the secondary's wait keeps two instances from speaking at once.
func withLease(s *script.Script, halves int) *script.Script {
	if !slices.ContainsFunc(s.VMs, hasBarriers) || s.Value(script.SettingOutputLease) != 0 {
		return nil
	}
	length := s.Value(script.SettingSuspectAfter) * time.Duration(halves) / 2
	leased := *s
	leased.Tunes = append(slices.Clone(s.Tunes), script.Tune{Setting: script.SettingOutputLease, Value: length.Round(time.Millisecond)})
	return &leased
}

func hasBarriers(vm script.VM) bool {
	return !vm.Shared && (vm.Level == script.LevelHA || vm.Level == script.LevelRestart)
}

func breaksClock(a script.Action) bool {
	f := a.Fault
	return f.Kind == faults.ClockJump || f.Kind == faults.ClockFreeze || f.Kind == faults.ClockDrift && max(f.DriftPPM, -f.DriftPPM) > 110_000
}

// runLeased fails on every broken rule. Only a broken clock excuses a stale reply; the monitors of R4 to R7 still watch every write.
func runLeased(t *testing.T, s *script.Script, opt scenarios.Options) {
	r, err := scenarios.Attempt(t.Context(), s, opt)
	require.NoError(t, err)
	for _, f := range r.Failures {
		excused := f.Rule == "history" && slices.ContainsFunc(s.Actions, breaksClock)
		assert.True(t, excused, "%s, seed %d: %+v", s.Name, opt.Seed, f)
	}
}

func TestLibraryWithLeases(t *testing.T) {
	t.Parallel()
	for i, name := range library.List() {
		s, err := library.Get(name)
		require.NoError(t, err)
		if s = withLease(s, 1); s != nil && (!testing.Short() || i%8 == 0) {
			runLeased(t, s, scenarios.Options{Seed: 1})
		}
	}
}

// randomPlans returns HOLDFAST_ROUNDS, by default 100.
func randomPlans(t *testing.T) int {
	plans := 100
	if text := os.Getenv("HOLDFAST_ROUNDS"); text != "" {
		var err error
		plans, err = strconv.Atoi(text)
		require.NoError(t, err)
	}
	return plans
}

func TestRandomPlansWithLeases(t *testing.T) {
	t.Parallel()
	for seed, plans := uint64(1), randomPlans(t); plans > 0; seed++ {
		plan := withLease(swarm.Draw(seed, swarm.Options{}), 1+int(seed%5))
		if plan == nil {
			continue
		}
		plans--
		t.Run(strconv.FormatUint(seed, 10), func(t *testing.T) {
			t.Parallel()
			runLeased(t, plan, scenarios.Options{Seed: seed, AllowUnfired: true, Guard: contract.New(plan, false).Admit})
		})
	}
}
