//go:build linux && !nolab

package main

import (
	"context"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/jonboulle/clockwork"
	"github.com/stretchr/testify/require"

	"holdfast/scenarios/campaign/reduce"
	"holdfast/scenarios/script"
	daemoncampaign "holdfast/xen/testbed/campaign"
)

func TestExploreRunsNewSeeds(t *testing.T) {
	t.Parallel()
	folder := t.TempDir()
	_, errs, code := call(t, folder, "campaign", "explore")
	require.Equal(t, exitUsage, code)
	require.Contains(t, errs, "--time or --seeds")

	out, errs, code := call(t, folder, "campaign", "explore", "--backend", "sim", "--first", "7", "--seeds", "2")
	require.Equal(t, exitPass, code, out+errs)
	require.Contains(t, out, "2 of 2 seeds passed")

	// The time is over before the first seed, whose verdict nobody knows.
	began := uint64(time.Now().UnixMicro())
	call(t, folder, "campaign", "explore", "--backend", "sim", "--time", "1ns", "--out", "new")
	written, err := filepath.Glob(filepath.Join(folder, "new", "*"))
	require.NoError(t, err)
	require.Len(t, written, 1)
	c, err := readCampaign(written[0])
	require.NoError(t, err)
	require.GreaterOrEqual(t, c.Plan.First, began)
}

func TestInterruptedExplorationKeepsItsFinding(t *testing.T) {
	folder := t.TempDir()
	output, err := os.Create(filepath.Join(folder, "output"))
	require.NoError(t, err)
	defer output.Close()
	e := &exploration{app: &app{out: newStream(output), clock: clockwork.NewRealClock()}, out: folder, plans: folder, jobs: 1, reduce: time.Minute}
	ctx, interrupt := context.WithCancel(t.Context())
	interrupt()

	require.NoError(t, e.foundPlan(ctx, 7, daemoncampaign.Draw(7), daemoncampaign.Result{Rule: "lost", Text: "two\nlines"}, nil))
	stored, err := readPlan(filepath.Join(folder, "lost-seed-7.plan"))
	require.NoError(t, err)
	require.Equal(t, daemoncampaign.Draw(7), stored)
	e.printFindings()
	printed, err := os.ReadFile(output.Name())
	require.NoError(t, err)
	require.Contains(t, string(printed), "lost (safety, on daemon): 1\n")
}

func TestExplorationReducesAScript(t *testing.T) {
	folder := t.TempDir()
	output, err := os.Create(filepath.Join(folder, "output"))
	require.NoError(t, err)
	defer output.Close()
	e := &exploration{app: &app{out: newStream(output), clock: clockwork.NewRealClock()}, scripts: folder, jobs: 1, reduce: time.Hour}
	s, err := script.Parse("failing", `scenario failing
		purpose "It expects a promotion that nothing causes."
		host a
		host b
		witness w
		vm db level ft service registers on a
		clients db count 1 rate 5/s keys 1
		at 1s power-off b
		run 2s
		expect promotions(db) = 1
	`)
	require.NoError(t, err)
	run := reduce.Under(reduce.Bounded)
	before, err := run(t.Context(), s, 7, 0)
	require.NoError(t, err)
	require.NotEmpty(t, before.Rule)

	require.NoError(t, e.foundScript(t.Context(), finding{seed: 7, rule: before.Rule}, s))
	text, err := os.ReadFile(e.findings[0].path)
	require.NoError(t, err)
	stored, err := script.Parse("stored", string(text))
	require.NoError(t, err)
	require.Empty(t, stored.Actions)
	after, err := run(t.Context(), stored, 7, 0)
	require.NoError(t, err)
	require.Contains(t, after.Rules, before.Rule)
}
