//go:build linux

package toolstack

import (
	"context"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"
)

// xl create starts the device model through a child, which has xl's output and outlives it.
func TestRunDoesNotWaitForAChildOfXL(t *testing.T) {
	folder := t.TempDir()
	script := "#!/bin/sh\nexec 3<" + folder + "/$1\ncat <&3 >/dev/null &\n[ \"$1\" = succeed ] || wait\n"
	require.NoError(t, os.WriteFile(filepath.Join(folder, "xl"), []byte(script), 0o700))
	t.Setenv("PATH", folder+":"+os.Getenv("PATH"))

	for _, outcome := range []string{"succeed", "hang"} {
		pipe := filepath.Join(folder, outcome) // the child of the previous run may still have its pipe open
		require.NoError(t, syscall.Mkfifo(pipe, 0o600))
		ctx, cancel := context.WithCancel(t.Context())
		result := make(chan error)
		go func() { result <- run(ctx, outcome) }()
		child, err := os.OpenFile(pipe, os.O_WRONLY, 0) // the child lives until this is closed
		require.NoError(t, err)
		if outcome == "hang" {
			_, err = child.Write(make([]byte, 1<<20)) // more than a pipe holds, so the child is running afterwards
			require.NoError(t, err)
			cancel()
			require.ErrorIs(t, <-result, ErrTool)
		} else {
			require.NoError(t, <-result)
		}
		cancel()
		require.NoError(t, child.Close())
	}
}

func TestErrorOfXLHasNoPassword(t *testing.T) {
	folder := t.TempDir()
	script := "#!/bin/sh\necho 'config:3: near vncpasswd=\"s3cr3t\"' >&2\nexit 1\n"
	require.NoError(t, os.WriteFile(filepath.Join(folder, "xl"), []byte(script), 0o700))
	t.Setenv("PATH", folder)
	require.ErrorContains(t, run(t.Context(), "create"), "near vncpasswd=(hidden)")
}
