//go:build linux && !nolab

package main

import (
	"testing"

	"github.com/stretchr/testify/require"

	"holdfast/scenarios/script"
	"holdfast/xen/lab/certify"
)

func TestBadStockCommands(t *testing.T) {
	for want, args := range map[string][]string{
		"they need --stock":                  {"lab", "up", "--xen", "4.20"},
		"--xen 4.11: the versions are":       {"lab", "build", "--stock", "--xen", "4.11"},
		"nowhere.deb is not a file":          {"lab", "up", "--stock", "--package", "nowhere.deb"},
		"name it with --package":             {"lab", "up", "--stock", "--daemon", "."},
		"a stock guest is of type pvh":       {"lab", "up", "--stock", "--guest", "--service", "postgres"},
		"a stock guest gets an LVM volume":   {"lab", "up", "--stock", "--guest", "--on", "/dev/vda"},
		"they need --backend lab":            {"certify", "--stock"},
		"--xen and --package describe stock": {"certify", "--backend", "lab", "--driver", "holdfast", "--package", "x.deb", "--out", t.TempDir()},
	} {
		labHome(t)
		a := newHarness(nil)
		require.Equal(t, exitUsage, a.execute(t.Context(), args), args)
		require.Contains(t, a.stderr.String(), want, args)
	}
}

// The command that a report gives for running a scenario again chooses the same machines.
func TestCertifyOnStock(t *testing.T) {
	f := certifyFlags{backend: labBackend, driver: "holdfast", stock: stockFlags{stock: true, xen: "4.20", deb: "out/h.deb"}}
	require.NoError(t, f.checkBackend())
	require.Equal(t, "--driver holdfast --stock --xen 4.20 --package out/h.deb", f.labFlags())
	require.Equal(t, ", stock Debian machines, Xen 4.20", f.serves())
}

func TestStockDemoIsSupported(t *testing.T) {
	s, err := script.Parse("demo_stock.hfs", stockDemo.script)
	require.NoError(t, err)
	d, err := certify.NewDriver("holdfast")
	require.NoError(t, err)
	require.NoError(t, certify.Supported(s, d, certify.Options{Stock: true, Pace: stockDemo.pace}))
}
