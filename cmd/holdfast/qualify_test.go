//go:build linux

package main

import (
	"bytes"
	"context"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/jonboulle/clockwork"
	"github.com/stretchr/testify/require"

	"holdfast/xen/testbed/daemontest"
)

func TestQualifyChecksBeforeItChangesAnything(t *testing.T) {
	p, dir := daemontest.Start(t), t.TempDir()
	own := filepath.Join(dir, "own.hfs")
	require.NoError(t, os.WriteFile(own, []byte("scenario own\npurpose \"Test.\"\nhost a\nhost b\nvm db level ha service log on a\nclients db\nat 1s reboot a\nrun 2s\n"), 0o644))
	for args, want := range map[string]string{
		"--only nothing":                      "no step matches --only nothing",
		"--only *host-loss":                   "need --reset",
		"--memory 64":                         "at least 192 MiB",
		"--with c":                            "--with c: name another host",
		"--bridge no-such0":                   `no bridge "no-such0"`,
		"--socket " + filepath.Join(dir, "s"): "the daemon of this host does not answer",
		own:                                   "resets a host; to allow that, add --reset",
		filepath.Join(dir, "missing.hfs"):     "cannot be read",
	} {
		var said bytes.Buffer
		a := &app{out: stream{Writer: &said}, err: stream{Writer: &said}, clock: clockwork.NewRealClock(), library: libraryScripts}
		line := append([]string{"qualify", "--socket", p.A.Socket, "--out", filepath.Join(dir, "report")}, strings.Fields(args)...)
		require.Equal(t, exitUsage, a.execute(t.Context(), line), args)
		require.Contains(t, said.String(), want)
		require.NoDirExists(t, filepath.Join(dir, "report"))
	}
}

func TestPowerCommand(t *testing.T) {
	var said bytes.Buffer
	a := &app{err: stream{Writer: &said}}
	err := a.powerCycle("echo wrong password secret; exit 3")(t.Context())
	require.EqualError(t, err, "the power command failed: exit status 3", "the error goes into the report")
	require.Equal(t, "wrong password secret\n", said.String())

	// An interrupt between "off" and "on" must not keep the host off.
	t.Chdir(t.TempDir())
	exists := func(name string) func() bool {
		return func() bool { _, err := os.Stat(name); return err == nil }
	}
	ctx, interrupt := context.WithCancel(t.Context())
	ended := make(chan error)
	go func() {
		ended <- a.powerCycle("touch off; until [ -e go ]; do sleep 0.01; done; echo output; touch on")(ctx)
	}()
	require.Eventually(t, exists("off"), time.Minute, 10*time.Millisecond)
	interrupt()
	require.ErrorIs(t, <-ended, context.Canceled)
	require.NoError(t, os.WriteFile("go", nil, 0o644))
	require.Eventually(t, exists("on"), time.Minute, 10*time.Millisecond)
}
