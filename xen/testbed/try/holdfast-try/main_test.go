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
	"holdfast/xen/testbed/try"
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
		root.AddCommand(operate.Commands(operate.Terminal{In: strings.NewReader(""), Out: &output, Err: &output, Now: time.Now})...)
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

	// A daemon refuses a drill in its first seconds, and while a busy member has not confirmed that the pool is redundant.
	whenReady := func(line string) string {
		output, err := holdfast(line)
		for ; err != nil && strings.HasPrefix(output, "Refused"); output, err = holdfast(line) {
			t.Log(output)
			time.Sleep(500 * time.Millisecond)
		}
		require.NoError(t, err, output)
		return output
	}
	whenReady(drill + " --dry-run")
	assert.Regexp(t, `(?m)^db +ft`, whenReady(drill+" --confirm a"))
	require.EventuallyWithT(t, func(t *assert.CollectT) {
		output, err := holdfast(status)
		assert.NoError(t, err, output)
		assert.Regexp(t, `^simulation +REDUNDANT`, output)
	}, time.Minute, 500*time.Millisecond)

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
