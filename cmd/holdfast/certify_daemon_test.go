//go:build linux && !nolab

package main

import (
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"holdfast/reports"
	"holdfast/reports/render"
)

func TestCertifyOnDaemons(t *testing.T) {
	out, h := t.TempDir(), newHarness(nil)
	synctest.Test(t, func(t *testing.T) {
		args := []string{"certify", "--backend", "daemon", "--only", "ha-bank-power-loss,shared-vm-hang", "--out", out}
		require.Equal(t, exitPass, h.execute(t.Context(), args), "%s%s", &h.stdout, &h.stderr)
	})
	require.Contains(t, h.stdout.String(), "1 scenarios cannot run on the daemon backend")

	data, err := os.ReadFile(filepath.Join(out, render.CertificateFile))
	require.NoError(t, err)
	c, err := render.VerifyCertificate(data)
	require.NoError(t, err)
	require.Equal(t, "daemon backend", c.Results.Backend)
	require.Len(t, c.Results.Scenarios, 1)
	require.Equal(t, reports.Pass, c.Results.Scenarios[0].Outcome)
	require.EqualValues(t, 1, c.Results.Scenarios[0].Measures.Restarts)
	require.Len(t, c.Results.Skipped, 1)
	require.Contains(t, c.Results.Skipped[0].Reason, "the daemon does not detect a hung guest")

	log, err := os.ReadFile(filepath.Join(out, "logs", "ha-bank-power-loss.log"))
	require.NoError(t, err)
	require.Contains(t, string(log), "at=b")
}

func TestCertifyOnDaemonsRefusesFlagsOfTheLab(t *testing.T) {
	for _, f := range []certifyFlags{{driver: "remus"}, {pace: 2}, {rounds: 2}, {kind: "hvm"}, {hostCPUs: 2}} {
		f.backend = daemonBackend
		require.ErrorContains(t, f.checkBackend(), "--backend lab")
	}
}
