package operate

import (
	"context"
	"io"
	"net"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"holdfast/xen/api"
	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/api/holdfast/v1/holdfastv1connect"
	"holdfast/xen/testbed/daemontest"
)

func TestCtrlCEndsAPrompt(t *testing.T) {
	keyboard, typing := io.Pipe()
	defer typing.Close()
	ctx, ctrlC := context.WithCancel(t.Context())
	defer ctrlC()
	var o submission
	o.Terminal = Terminal{In: keyboard, Out: &reader{want: "Type db to confirm", enter: ctrlC}, Watched: true}
	_, err := o.confirm(ctx, "db", "", "Its data will be lost.")
	require.Equal(t, &Exit{exitInterrupted, "nothing was changed"}, err)
}

func TestCtrlCEndsTheLineOfTheProgress(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		ctx, ctrlC := context.WithCancel(t.Context())
		defer ctrlC()
		screen := &reader{want: "copying", enter: ctrlC}
		var o submission
		o.Terminal, o.socket = Terminal{Err: screen, Watched: true, Dial: daemontest.Client}, daemontest.Start(t).A.Socket
		err := o.reach(ctx, func(*v1.StatusResponse) (bool, string) { return false, "copying" })
		require.ErrorContains(t, err, "interrupted")
		require.Equal(t, "\r\x1b[Kcopying\n", screen.text.String())
	})
}

func TestCtrlCEndsTheWaitForAPipesReader(t *testing.T) {
	pipe := filepath.Join(t.TempDir(), "pipe")
	require.NoError(t, unix.Mkfifo(pipe, 0o600))
	ctx, ctrlC := context.WithCancel(t.Context())
	ctrlC()
	stderr, code := run(ctx, io.Discard, filepath.Join(t.TempDir(), "api.sock"), "backup", "db", pipe)
	require.Equal(t, exitInterrupted, code)
	require.Contains(t, stderr, "no backup was made")

	late, err := os.Open(pipe) // ends the open that still waits
	require.NoError(t, err)
	require.NoError(t, late.Close())
}

func TestDaemonThatHangsUp(t *testing.T) {
	var o submission
	o.Terminal = Terminal{Out: io.Discard, Err: io.Discard, Dial: func(string) holdfastv1connect.PoolClient {
		return api.DialWith(func(context.Context) (net.Conn, error) {
			command, daemon := net.Pipe()
			return command, daemon.Close()
		})
	}}
	err := o.backUp(t.Context(), &v1.DoRequest{Order: &v1.DoRequest_Backup{Backup: &v1.Backup{Vm: "db"}}}, "-")
	require.ErrorContains(t, err, "the daemon does not answer")
	require.NotContains(t, err.Error(), "http://")
	_, err = o.give(t.Context(), &v1.DoRequest{})
	require.ErrorContains(t, err, "the daemon does not answer")
	require.NotContains(t, err.Error(), "http://")
}

func TestInterruptedDryRunChangesNothing(t *testing.T) {
	ctx, ctrlC := context.WithCancel(t.Context())
	ctrlC()
	stderr, code := run(ctx, io.Discard, filepath.Join(t.TempDir(), "api.sock"), "start", "db", "--dry-run")
	require.Equal(t, exitInterrupted, code)
	require.Contains(t, stderr, "interrupted; nothing was changed")
}

func TestBackupDryRunChecksTheDestination(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		p, folder := daemontest.Start(t), t.TempDir()
		p.A.ProtectDisk("db", "none", 1<<20)
		p.A.Await(func(s *v1.StatusResponse) bool { return find(s, "db").State == v1.VM_UNPROTECTED })
		require.Contains(t, isRefused(t, p.A, "backup", "db", filepath.Join(folder, "missing", "db.tar"), "--dry-run"), "no such file")
		require.Contains(t, isRefused(t, p.A, "backup", "db", p.A.Image("db"), "--dry-run"), "is not a backup")
		_, _, code := holdfast(t, p.A.Socket, "backup", "db", "")
		require.Equal(t, exitUsage, code)

		pipe := filepath.Join(t.TempDir(), "pipe")
		require.NoError(t, unix.Mkfifo(pipe, 0o600))
		for _, to := range []string{filepath.Join(folder, "db.tar"), pipe, "-"} {
			require.Contains(t, succeeds(t, p.A, "backup", "db", to, "--dry-run"), "Would back up db")
		}
		left, err := os.ReadDir(folder)
		require.NoError(t, err)
		require.Empty(t, left)
	})
}
