package operate

import (
	"context"
	"errors"
	"io"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/spf13/cobra"
	"github.com/stretchr/testify/require"

	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/testbed/daemontest"
)

// interactive is a command that runs while the test types, and reads what it prints.
type interactive struct {
	t         *testing.T
	keys      *io.PipeWriter
	interrupt context.CancelFunc
	ended     chan error

	mu     sync.Mutex
	unread string
}

func startInteractive(t *testing.T, term Terminal, args ...string) *interactive {
	ctx, cancel := context.WithCancel(t.Context())
	in, keys := io.Pipe()
	i := &interactive{t: t, keys: keys, interrupt: cancel, ended: make(chan error, 1)}
	t.Cleanup(func() { keys.Close() })
	term.In, term.Out, term.Err, term.Now, term.Dial = in, i, i, time.Now, daemontest.Client
	root := &cobra.Command{Use: "holdfast", SilenceErrors: true, SilenceUsage: true}
	root.AddCommand(Commands(term)...)
	root.SetArgs(args)
	go func() { i.ended <- root.ExecuteContext(ctx) }()
	return i
}

func (i *interactive) Write(b []byte) (int, error) {
	i.mu.Lock()
	defer i.mu.Unlock()
	i.unread += string(b)
	return len(b), nil
}

// sees waits for a pattern, and returns its last group. What was printed up to there is read.
func (i *interactive) sees(pattern string) string {
	i.t.Helper()
	for deadline := time.Now().Add(time.Minute); ; time.Sleep(20 * time.Millisecond) {
		i.mu.Lock()
		text := i.unread
		at := regexp.MustCompile(pattern).FindStringSubmatchIndex(text)
		if at != nil {
			i.unread = text[at[1]:]
		}
		i.mu.Unlock()
		if at != nil {
			return text[at[len(at)-2]:at[len(at)-1]]
		}
		require.True(i.t, time.Now().Before(deadline), "%q is not in %q", pattern, text)
	}
}

func (i *interactive) types(keys string) {
	_, err := io.WriteString(i.keys, keys)
	require.NoError(i.t, err)
}

func (i *interactive) echoes(host, line string) {
	i.t.Helper()
	i.sees(`(?s)Connected to the serial console of db on ` + host + `\..*echoes what you type`)
	i.types(line + "\r")
	i.sees(line + "\r\n")
}

func (i *interactive) exitCode() int {
	err := <-i.ended
	if exit, is := errors.AsType[*Exit](err); is {
		return exit.Code
	}
	require.NoError(i.t, err)
	return 0
}

func TestSerialFollowsTheVM(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		p := daemontest.Start(t)
		p.A.Protect("db", "ft")
		p.W.Await(func(s *v1.StatusResponse) bool { return len(s.Vms) == 1 && s.Redundant })
		far := startInteractive(t, Terminal{}, "serial", "db", "--socket", p.W.Socket)
		far.sees("(?s)on a.*\x1b\\[1;32mdb")

		near := startInteractive(t, Terminal{}, "serial", "db", "--socket", p.A.Socket)
		near.sees("Connected")
		near.types("for both\r")
		near.sees("for both")
		far.sees("for both")
		near.types("last words\x1dignored")
		require.Zero(t, near.exitCode())
		far.sees("last words$")

		succeeds(t, p.A, "migrate", "db")
		far.echoes("b", "after the migration")
		p.W.Await(func(s *v1.StatusResponse) bool { return s.Redundant })
		p.B.PowerOff()
		far.echoes("a", "after the failover")
		p.B.PowerOn()
		p.W.Await(func(s *v1.StatusResponse) bool { return s.Redundant })

		p.W.Stop()
		far.sees("Waiting: ")
		p.W.Start()
		far.echoes("a", "after a restart of the daemon")

		succeeds(t, p.A, "stop", "db")
		far.sees("Waiting: db is off")
		succeeds(t, p.A, "start", "db")
		far.echoes("[ab]", "after a boot")
		p.W.Await(func(s *v1.StatusResponse) bool { return s.Redundant })
		succeeds(t, p.A, "stop", "db")
		succeeds(t, p.A, "forget", "db", "--confirm", "db")
		require.Equal(t, exitUsage, far.exitCode())
	})
}

func TestSerialMovesToAnotherMember(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		p, logIn := remotePool(t)
		p.A.Protect("db", "ft")
		p.W.Await(func(s *v1.StatusResponse) bool { return len(s.Vms) == 1 && s.Redundant })
		logIn("guest", "viewer").expect(exitRefused, "requires the role operator", "serial", "db")

		remote := Terminal{LoginFile: logIn("it", "operator").file, DialRemote: func(ctx context.Context, address string) (net.Conn, error) {
			return p.Links.Dial(ctx, "127.0.0.1", address)
		}}
		i := startInteractive(t, remote, "serial", "db")
		i.echoes("a", "before")
		p.A.PowerOff()
		i.echoes("b", "after")
		_, _, code := holdfast(t, p.B.Socket, "access", "remove", "it")
		require.Equal(t, exitUnfinished, code, "a cannot confirm it")
		require.Equal(t, exitRefused, i.exitCode())
	})
}

func TestGuestConsoleRefusals(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		p := daemontest.Start(t)
		config := filepath.Join(t.TempDir(), "db.cfg")
		require.NoError(t, os.WriteFile(config, []byte(`name = "db"; memory = 1; vga = "none"`), 0o600))
		succeeds(t, p.A, "protect", "db", "ha", "--from", config, "--boot", "--when-ready")
		for _, c := range []struct {
			args, want string
			code       int
		}{
			{"serial web", `the pool has no VM "web"`, exitUsage},
			{"screen db", "db has no screen", exitRefused},
			{"screen db --viewer no-such-viewer", "--viewer: ", exitUsage},
		} {
			_, stderr, code := holdfast(t, p.B.Socket, strings.Fields(c.args)...)
			require.Equal(t, c.code, code, c.args)
			require.Contains(t, stderr, c.want)
		}
		p.W.Stop()
		_, _, code := holdfast(t, p.W.Socket, "serial", "db")
		require.Equal(t, exitNoAnswer, code)
	})
}

// viewScreen connects as a VNC viewer, up to the server's first message.
func viewScreen(t *testing.T, path string) net.Conn {
	conn, err := net.Dial("unix", path)
	require.NoError(t, err)
	t.Cleanup(func() { conn.Close() })
	version := make([]byte, 12)
	_, err = io.ReadFull(conn, version)
	require.NoError(t, err)
	require.Equal(t, "RFB 003.008\n", string(version))
	return conn
}

// This test runs in real time, because it has real sockets and processes.
func TestScreenFollowsTheVM(t *testing.T) {
	p := daemontest.Start(t)
	p.A.Protect("db", "ft")
	p.W.Await(func(s *v1.StatusResponse) bool { return len(s.Vms) == 1 && s.Redundant })
	offered := startInteractive(t, Terminal{}, "screen", "db", "--socket", p.W.Socket)
	path := offered.sees(`vncviewer (\S+)\n`)
	folder, err := os.Stat(filepath.Dir(path))
	require.NoError(t, err)
	require.Equal(t, os.FileMode(0o700), folder.Mode().Perm())
	first := viewScreen(t, path)

	// The program tells the test its argument, and runs until the test closes the pipe. The test connects in its place.
	program, pipe := filepath.Join(t.TempDir(), "viewer"), filepath.Join(t.TempDir(), "pipe")
	require.NoError(t, os.WriteFile(program, []byte("#!/bin/sh\nmkfifo $1.$$; echo $$ $2 >$1.new; mv $1.new $1; read -r line <$1.$$\n"), 0o755))
	nextViewer := func() (conn net.Conn, control string) {
		var told []byte
		require.Eventually(t, func() bool { told, _ = os.ReadFile(pipe); return told != nil }, time.Minute, 20*time.Millisecond)
		require.NoError(t, os.Remove(pipe))
		fields := strings.Fields(string(told))
		return viewScreen(t, fields[1]), pipe + "." + fields[0]
	}
	started := startInteractive(t, Terminal{}, "screen", "db", "--socket", p.W.Socket, "--viewer", program+" "+pipe)
	nextViewer()

	succeeds(t, p.A, "migrate", "db")
	_, err = io.ReadAll(first)
	require.NoError(t, err)
	viewScreen(t, path)
	offered.sees("Connected to the screen of db on b")
	offered.interrupt()
	require.Equal(t, exitInterrupted, offered.exitCode())
	require.NoDirExists(t, filepath.Dir(path))

	conn, control := nextViewer()
	started.sees("Connected to the screen of db on b")
	require.NoError(t, conn.Close())
	require.NoError(t, os.WriteFile(control, []byte("\n"), 0o600))
	require.Zero(t, started.exitCode())
}
