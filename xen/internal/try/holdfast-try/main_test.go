package main

import (
	"bufio"
	"bytes"
	"context"
	"io"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/spf13/cobra"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"holdfast/cmd/holdfast/operate"
	"holdfast/xen/internal/try"
)

// TestVisit does what the program tells its visitor to do.
func TestVisit(t *testing.T) {
	ctx, interrupt := context.WithTimeout(t.Context(), 3*time.Minute)
	defer interrupt()
	in, keyboard := io.Pipe()
	defer keyboard.Close()
	screen, out := io.Pipe()
	ended := make(chan error, 1)
	go func() {
		ended <- run(ctx, try.Options{Patience: 2, BootTime: 100 * time.Millisecond}, "holdfast", in, out)
		out.Close()
	}()
	printed := bufio.NewScanner(screen)
	next := func(start string) string {
		for printed.Scan() {
			if line := strings.TrimSpace(printed.Text()); strings.HasPrefix(line, start) {
				return line
			}
		}
		require.FailNow(t, "the program has ended", "before it printed %q: %v", start, <-ended)
		return ""
	}
	holdfast := func(line string) (string, error) {
		var output bytes.Buffer
		root := &cobra.Command{SilenceUsage: true, SilenceErrors: true}
		root.AddCommand(operate.Commands(operate.Terminal{In: strings.NewReader(""), Out: &output, Err: io.Discard, Now: time.Now})...)
		root.SetArgs(strings.Fields(line)[1:])
		err := root.ExecuteContext(ctx)
		return output.String(), err
	}

	assert.Contains(t, next("Starting"), "SIMULATED")
	link, status, drill := next("http://127.0.0.1:"), next("holdfast status"), next("holdfast drill")
	next("Ctrl-C")
	_, err := io.WriteString(keyboard, "\n")
	require.NoError(t, err)
	assert.NotEqual(t, link, next("http://127.0.0.1:"))

	require.EventuallyWithT(t, func(t *assert.CollectT) { // a daemon refuses a drill in its first seconds
		output, err := holdfast(drill + " --dry-run")
		assert.NoError(t, err, output)
	}, time.Minute, 500*time.Millisecond)
	output, err := holdfast(drill + " --confirm a")
	require.NoError(t, err, output)
	assert.Regexp(t, `(?m)^db +ft`, output)
	output, err = holdfast(status)
	require.NoError(t, err, output)
	assert.Regexp(t, `^simulation +REDUNDANT`, output)

	folder := filepath.Dir(status[strings.Index(status, "/"):])
	assert.DirExists(t, folder)
	interrupt()
	next("Removing")
	require.NoError(t, <-ended)
	assert.NoDirExists(t, folder)
}

func TestBrokenConnectionDoesNotStopThePool(t *testing.T) {
	ctx, stop := untilStopped()
	defer stop()
	client, server, err := os.Pipe()
	require.NoError(t, err)
	defer server.Close()
	require.NoError(t, client.Close())
	_, err = server.WriteString("an event")
	require.ErrorIs(t, err, syscall.EPIPE)

	require.NoError(t, syscall.Kill(os.Getpid(), syscall.SIGTERM))
	<-ctx.Done()
	require.ErrorContains(t, context.Cause(ctx), syscall.SIGTERM.String(), "the first signal is the cause")
}
