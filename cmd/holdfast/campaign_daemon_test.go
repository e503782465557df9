//go:build linux && !nolab

package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"holdfast/reports"
)

func TestCampaignOnDaemons(t *testing.T) {
	t.Parallel()
	folder := t.TempDir()
	out, errs, code := call(t, folder, "campaign", "--backend", "daemon", "--first", "25", "--seeds", "2", "--shard", "0/2")
	require.Equal(t, exitPass, code, out+errs)
	require.Contains(t, out, "2 of 2 canaries failed as they must")
	c, err := readCampaign(filepath.Join(folder, "out", "campaign-daemon"))
	require.NoError(t, err)
	require.Equal(t, map[reports.Outcome]int{reports.Pass: 1}, c.Outcomes)
	require.NotZero(t, c.Operations)

	_, errs, code = call(t, folder, "campaign", "--first", "25", "--seeds", "2", "--shard", "0/2", "--resume", "--out", "out/campaign-daemon")
	require.Equal(t, exitUsage, code)
	require.Contains(t, errs, "--backend is daemon and not sim")
	_, errs, code = call(t, folder, "campaign", "--backend", "daemon", "--unbounded")
	require.Equal(t, exitUsage, code)
	require.Contains(t, errs, "for the simulator")
}

func TestFailedPlanIsReplayedAndReduced(t *testing.T) {
	t.Parallel()
	folder := t.TempDir()
	write(t, folder, "lost.plan", `pool a b
		define db a vol1
		a$ protect db none --from db.cfg --boot
		a$ clear
		canary-ignore-flushes a
		wait 3s
		power-off a lose`)
	out, errs, code := call(t, folder, "replay", "lost.plan")
	require.Equal(t, exitSafety, code, out+errs)
	require.Contains(t, out, "lost: no disk has write")
	require.True(t, strings.HasSuffix(out, "  holdfast replay lost.plan --trace\n  holdfast reduce lost.plan\n"), out)

	_, errs, code = call(t, folder, "reduce", "lost.plan", "--out", "small.plan", "--time", "10m")
	require.Equal(t, exitPass, code, errs)
	small, err := os.ReadFile(filepath.Join(folder, "small.plan"))
	require.NoError(t, err)
	require.NotContains(t, string(small), "clear")
	require.Contains(t, string(small), "power-off a lose")
}
