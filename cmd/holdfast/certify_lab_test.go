//go:build linux && !nolab

package main

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestCertifyBackend(t *testing.T) {
	for want, f := range map[string]certifyFlags{
		"":                            {backend: "sim"},
		`--backend "xen"`:             {backend: "xen"},
		"only --backend lab":          {backend: "sim", driver: "remus"},
		"needs --driver: none, remus": {backend: "lab"},
	} {
		err := f.checkBackend()
		if want == "" {
			require.NoError(t, err)
			continue
		}
		require.ErrorContains(t, err, want)
	}
}

// What a driver cannot run is told with its reason, and nothing is started for it.
func TestSortForTheLab(t *testing.T) {
	all, err := libraryScripts()
	require.NoError(t, err)
	l := &labRunner{driver: "watcher"}
	run, skipped := supported(l, all)
	require.Len(t, all, len(run)+len(skipped))
	require.NotEmpty(t, run)
	for _, s := range skipped {
		require.NotEmpty(t, s.Reason)
		require.NotEmpty(t, s.Group)
	}
	_, err = newHarness(nil).openLab(&certifyFlags{driver: "nobody"}, stream{})
	require.ErrorContains(t, err, "no driver")
}

func TestCertifySamePool(t *testing.T) {
	f := certifyFlags{backend: labBackend, driver: "holdfast", samePool: true}
	require.NoError(t, f.checkBackend())
	for _, f := range []certifyFlags{{backend: simBackend, samePool: true}, {backend: labBackend, driver: "remus", samePool: true}} {
		require.ErrorContains(t, f.checkBackend(), "--same-pool needs --backend lab --driver holdfast")
	}
}

func TestCertifyHostCPUs(t *testing.T) {
	f := certifyFlags{backend: labBackend, driver: "holdfast", hostCPUs: 2}
	require.NoError(t, f.checkBackend())
	require.Equal(t, "--driver holdfast --host-cpus 2", f.labFlags())
	require.Equal(t, ", hosts with 2 processors", f.serves())
	c, err := (&labRunner{cpus: 2}).config(1)
	require.NoError(t, err)
	require.Equal(t, 2, c.Processors)
	_, err = (&labRunner{cpus: -1}).config(1)
	require.ErrorContains(t, err, "--host-cpus -1: a host has 1 to 8")
	f = certifyFlags{backend: simBackend, hostCPUs: 2}
	require.ErrorContains(t, f.checkBackend(), "it needs --backend lab")
}

func TestCertifyRounds(t *testing.T) {
	f := certifyFlags{backend: labBackend, driver: "holdfast", rounds: 100}
	require.NoError(t, f.checkBackend())
	require.Equal(t, "--driver holdfast --rounds 100", f.labFlags())
	f.rounds = -1
	require.ErrorContains(t, f.checkBackend(), "--rounds -1: 1 or more")
	f = certifyFlags{backend: simBackend, rounds: 2}
	require.ErrorContains(t, f.checkBackend(), "--rounds needs --backend lab")
}
