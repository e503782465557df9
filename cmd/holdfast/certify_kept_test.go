//go:build linux && !nolab

package main

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"holdfast/reports"
	"holdfast/scenarios/library"
	"holdfast/xen/lab/certify"
)

// A result counts for the same script, guest, seed and programs, and until the series is whole.
func TestResultsOfAnInterruptedSeries(t *testing.T) {
	folder, host := filepath.Join(t.TempDir(), "results"), t.TempDir()
	program := filepath.Join(host, "holdfastd")
	require.NoError(t, os.WriteFile(program, []byte("1"), 0o755))
	s, err := library.Get("ft/nic-down")
	require.NoError(t, err)
	other, err := library.Get("ft/freeze-short")
	require.NoError(t, err)
	opt := certify.Options{Seed: 1}

	r, err := openResults(folder, filepath.Join(host, "none"), host)
	require.NoError(t, err)
	now := r.circumstances(s, "holdfast", opt)
	require.Nil(t, r.find(s, now))
	require.NoError(t, r.keep(s, now, &reports.Scenario{Outcome: reports.Pass, WallNS: 7}))
	require.Equal(t, int64(7), r.find(s, now).WallNS)
	require.Nil(t, r.find(other, now))
	require.Nil(t, r.find(s, r.circumstances(s, "remus", opt)))
	larger := *r
	larger.cpus = 2
	require.Nil(t, r.find(s, larger.circumstances(s, "holdfast", opt)), "the hosts are others")
	require.Nil(t, r.find(s, r.circumstances(s, "holdfast", certify.Options{Seed: 2})))

	require.NoError(t, os.WriteFile(program, []byte("2"), 0o755))
	later, err := openResults(folder, filepath.Join(host, "none"), host)
	require.NoError(t, err)
	require.Nil(t, later.find(s, later.circumstances(s, "holdfast", opt)), "the daemon is another one")

	require.NoError(t, os.WriteFile(r.path(s), []byte("{"), 0o644))
	require.Nil(t, r.find(s, now), "half a file is none")
	require.NoError(t, r.done())
	require.NoDirExists(t, folder)
}
