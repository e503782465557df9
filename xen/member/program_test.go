//go:build unix

package member

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestCheckDaemon(t *testing.T) {
	const tells = `[ "$1" != --version ] || exec echo 1.1` + "\n"
	for _, c := range []struct{ script, version, problem string }{
		{tells + `[ "$*" = "--check --config x" ]`, "1.1", ""},
		{tells + "echo holdfastd: unknown key >&2; echo more; exit 1", "1.1", "--check failed: unknown key"},
		{tells + "exit 3", "1.1", "--check failed: exit status 3"},
		{"exit 2", "", "damaged or of an earlier release: exit status 2"},
	} {
		program := filepath.Join(t.TempDir(), "holdfastd")
		require.NoError(t, os.WriteFile(program, []byte("#!/bin/sh\n"+c.script+"\n"), 0o755))
		version, err := CheckDaemon(t.Context(), program, "--config", "x")
		require.Equal(t, c.version, version)
		if c.problem == "" {
			require.NoError(t, err)
		} else {
			require.ErrorContains(t, err, c.problem)
			require.NotContains(t, err.Error(), "more")
		}
	}
}
