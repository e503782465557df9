package devicemodel

import (
	"context"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestPing(t *testing.T) {
	socket, pidFile := filepath.Join(t.TempDir(), "qmp"), filepath.Join(t.TempDir(), "pid")
	m := startQEMU(t, "-pidfile", pidFile, "-qmp", "unix:"+socket+",server=on,wait=off")
	text, err := os.ReadFile(pidFile)
	require.NoError(t, err)
	pid, err := strconv.Atoi(strings.TrimSpace(string(text)))
	require.NoError(t, err)

	for range 3 {
		require.NoError(t, ping(t.Context(), socket))
		require.NotEmpty(t, takeState(t, m), "QEMU keeps the file for checkpoints when another client disconnects")
	}

	require.NoError(t, syscall.Kill(pid, syscall.SIGSTOP))
	_, err = syscall.Wait4(pid, nil, syscall.WUNTRACED, nil)
	require.NoError(t, err)
	ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
	defer cancel()
	require.ErrorIs(t, ping(ctx, socket), context.DeadlineExceeded)

	require.NoError(t, syscall.Kill(pid, syscall.SIGCONT))
	require.NoError(t, ping(t.Context(), socket))

	require.NoError(t, syscall.Kill(pid, syscall.SIGKILL))
	require.Error(t, ping(t.Context(), socket))
}
