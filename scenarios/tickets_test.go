package scenarios_test

import (
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"holdfast/scenarios"
	"holdfast/scenarios/campaign/contract"
	"holdfast/scenarios/campaign/swarm"
	"holdfast/scenarios/library"
	"holdfast/scenarios/script"
)

// withTickets returns the script with a kernel that may answer barriers for so long, or nil if no VM of it begins with barriers.
func withTickets(s *script.Script, recheck time.Duration) *script.Script {
	if !slices.ContainsFunc(s.VMs, hasBarriers) || s.Value(script.SettingTickets) != 0 {
		return nil
	}
	changed := *s
	changed.Tunes = append(slices.Clone(s.Tunes), script.Tune{Setting: script.SettingTickets, Value: recheck})
	return &changed
}

// runWithTickets fails on every broken rule. Tickets rely on no clock, so a broken one excuses nothing.
func runWithTickets(t *testing.T, s *script.Script, opt scenarios.Options) {
	r, err := scenarios.Attempt(t.Context(), s, opt)
	require.NoError(t, err)
	assert.Empty(t, r.Failures, "%s, seed %d", s.Name, opt.Seed)
}

func TestLibraryWithTickets(t *testing.T) {
	t.Parallel()
	for i, name := range library.List() {
		s, err := library.Get(name)
		require.NoError(t, err)
		if s = withTickets(s, s.Value(script.SettingSuspectAfter)/2); s != nil && (!testing.Short() || i%8 == 0) {
			runWithTickets(t, s, scenarios.Options{Seed: 1})
		}
	}
}

// TestRandomPlansWithTickets runs as many plans as TestRandomPlansWithLeases. In every other one, only the withdrawal ends the answers.
func TestRandomPlansWithTickets(t *testing.T) {
	t.Parallel()
	for seed, plans := uint64(1), randomPlans(t); plans > 0; seed++ {
		plan := withTickets(swarm.Draw(seed, swarm.Options{}), []time.Duration{200 * time.Millisecond, time.Minute}[seed%2])
		if plan == nil {
			continue
		}
		plans--
		t.Run(strconv.FormatUint(seed, 10), func(t *testing.T) {
			t.Parallel()
			runWithTickets(t, plan, scenarios.Options{Seed: seed, AllowUnfired: true, Guard: contract.New(plan, false).Admit})
		})
	}
}
