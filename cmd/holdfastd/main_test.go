package main

import (
	"bytes"
	"context"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"holdfast/engine/model"
	"holdfast/xen/member"
	"holdfast/xen/member/link"
	"holdfast/xen/testbed/daemontest"
)

// TestMain is holdfastd itself when a test starts it as such.
func TestMain(m *testing.M) {
	if os.Getenv("HOLDFASTD_TEST") != "" {
		main()
		return
	}
	os.Exit(m.Run())
}

// machine is one on which a witness of some pool works, whose other members are not there.
type machine struct {
	t      *testing.T
	folder string
	ports  []string
}

func newMachine(t *testing.T) *machine {
	// Not t.TempDir: its names are too long for a socket.
	folder, err := os.MkdirTemp("", "hfd")
	require.NoError(t, err)
	t.Cleanup(func() { _ = os.RemoveAll(folder) })
	m := &machine{t: t, folder: folder}
	for range 2 {
		m.ports = append(m.ports, daemontest.FreeAddress(t))
	}
	_, port, err := net.SplitHostPort(m.ports[0])
	require.NoError(t, err)
	m.write("holdfast.toml", "[network]\nmanagement = \"127.0.0.1\"\nport = "+port+"\n[metrics]\nlisten = \""+m.ports[1]+"\"\n")
	m.enter(member.Witness)
	return m
}

func (m *machine) write(name, text string) {
	m.t.Helper()
	require.NoError(m.t, os.MkdirAll(m.folder+"/state", 0o700))
	require.NoError(m.t, os.WriteFile(filepath.Join(m.folder, name), []byte(text), 0o600))
}

// enter makes it a member of a pool.
func (m *machine) enter(role member.Role) {
	m.t.Helper()
	key, err := member.NewKey()
	require.NoError(m.t, err)
	_ = os.Remove(m.folder + "/state/identity.json")
	i := &member.Identity{Pool: "plant", ID: 3, Name: "w", Role: role, Key: key, Founder: 1, Contacts: map[model.NodeID]link.Member{1: {Name: "a"}}}
	require.NoError(m.t, i.Write(m.folder+"/state"))
}

// command is the daemon on this machine.
func (m *machine) command(ctx context.Context, args ...string) (*exec.Cmd, *bytes.Buffer) {
	var said bytes.Buffer
	cmd := exec.CommandContext(ctx, os.Args[0], append([]string{"--config", m.folder + "/holdfast.toml", "--state", m.folder + "/state", "--run", m.folder + "/run"}, args...)...)
	cmd.Env, cmd.Stderr, cmd.Stdout = append(os.Environ(), "HOLDFASTD_TEST=1"), &said, &said
	return cmd, &said
}

// fails runs the daemon, which has to end with one line that says why.
func (m *machine) fails(want string, args ...string) {
	m.t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	cmd, said := m.command(ctx, args...)
	require.Error(m.t, cmd.Run())
	require.NoError(m.t, ctx.Err(), "it works all the same")
	lines := strings.Split(strings.TrimSpace(said.String()), "\n")
	last := lines[len(lines)-1]
	m.t.Log(last)
	require.Contains(m.t, last, "holdfastd: ")
	require.Contains(m.t, last, want)
}

func TestBadMachines(t *testing.T) {
	for _, c := range []struct {
		name, want string
		spoil      func(m *machine)
		args       []string
	}{
		{"typo in the configuration", `line 2, column 1: there is no setting "network.managment"`, func(m *machine) {
			m.write("holdfast.toml", "[network]\nmanagment = \"10.0.0.1\"\n")
		}, []string{"--check"}},
		{"name in place of an address", "such as 10.0.0.11:9472", func(m *machine) { m.write("holdfast.toml", "[metrics]\nlisten = \"db:9472\"\n") }, []string{"--check"}},
		{"no configuration to check", "holdfast.toml: there is no such file", func(m *machine) {
			require.NoError(m.t, os.Remove(m.folder+"/holdfast.toml"))
		}, []string{"--check"}},
		{"identity of a newer version", "it has format 2", func(m *machine) { m.write("state/identity.json", `{"format": 2}`) }, nil},
		{"journal of a newer version", "install that one again", func(m *machine) { m.write("state/log", "holdfast journal 2\nxyz") }, nil},
		{"damaged journal", "join this member to the pool again", func(m *machine) { m.write("state/log", "nonsense") }, nil},
		{"no folder", "not a directory", func(m *machine) { m.write("run", "") }, nil},
		{"port in use", "another program uses 127.0.0.1:", func(m *machine) {
			l, err := net.Listen("tcp", m.ports[0])
			require.NoError(t, err)
			m.t.Cleanup(func() { _ = l.Close() })
		}, nil},
		{"read-only state", "read-only file system", func(m *machine) { m.mount(unix.MS_RDONLY) }, nil},
		{"full disk", "no space left on device", func(m *machine) {
			m.mount(0)
			_ = os.WriteFile(m.folder+"/state/filler", make([]byte, 1<<20), 0o600) // as much as there is room for
		}, nil},
	} {
		t.Run(c.name, func(t *testing.T) {
			m := newMachine(t)
			m.t = t
			c.spoil(m)
			m.fails(c.want, c.args...)
		})
	}
}

// mount puts a small disk under the state, with the identity on it.
func (m *machine) mount(flags uintptr) {
	m.t.Helper()
	state := m.folder + "/state"
	identity, err := os.ReadFile(state + "/identity.json")
	require.NoError(m.t, err)
	if err := unix.Mount("none", state, "tmpfs", 0, "size=64k"); err != nil {
		m.t.Skipf("a disk can be mounted by root only: %v", err)
	}
	m.t.Cleanup(func() { _ = unix.Unmount(state, unix.MNT_DETACH) })
	m.write("state/identity.json", string(identity))
	require.NoError(m.t, unix.Mount("none", state, "tmpfs", unix.MS_REMOUNT|flags, "size=64k"))
}

// TestHostWithoutXen: a machine that is to be a host says what it lacks.
func TestHostWithoutXen(t *testing.T) {
	if _, err := os.Stat("/dev/xen/privcmd"); err == nil {
		t.Skip("this is a dom0")
	}
	m := newMachine(t)
	m.enter(member.Host)
	m.fails("this machine is not a Xen dom0")
}

// TestUnderSystemd: the daemon says when it takes orders and that it is alive, keeps a second one out, and ends when it is told to.
func TestUnderSystemd(t *testing.T) {
	m := newMachine(t)
	socket, err := net.ListenUnixgram("unixgram", &net.UnixAddr{Name: m.folder + "/notify", Net: "unixgram"})
	require.NoError(t, err)
	defer socket.Close()
	require.NoError(t, socket.SetReadDeadline(time.Now().Add(time.Minute)))
	heard := func(want string) {
		t.Helper()
		for b := make([]byte, 4096); ; {
			n, err := socket.Read(b)
			require.NoError(t, err, want)
			if strings.Contains(string(b[:n]), want) {
				return
			}
		}
	}
	cmd, said := m.command(context.Background())
	cmd.Env = append(cmd.Env, "NOTIFY_SOCKET="+m.folder+"/notify", "WATCHDOG_USEC=300000")
	require.NoError(t, cmd.Start())
	defer func() { _ = cmd.Process.Kill() }()
	heard("READY=1\nSTATUS=w is a member of the pool plant")
	heard("WATCHDOG=1")
	m.fails("another holdfastd is already using it")

	require.Eventually(t, func() bool {
		answer, err := http.Get("http://" + m.ports[1] + "/health")
		if err != nil {
			return false // it is just about to listen
		}
		defer answer.Body.Close()
		return answer.StatusCode == http.StatusServiceUnavailable // it is alone
	}, 30*time.Second, 50*time.Millisecond)
	require.NoError(t, cmd.Process.Signal(syscall.SIGTERM))
	require.NoError(t, cmd.Wait(), said.String())
}
