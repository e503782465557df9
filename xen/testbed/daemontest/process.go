package daemontest

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"os/signal"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"holdfast/engine/mirror"
	"holdfast/engine/model"
	"holdfast/xen/daemon"
	"holdfast/xen/disk/device/devicetest"
	"holdfast/xen/member"
	"holdfast/xen/testbed/launch"
	"holdfast/xen/testbed/slownet"
)

// StartProcesses begins a pool as Start does, each of whose daemons is a process of its own, which can be killed and stopped. A host's guests and the
// disks' caches are in the process too: to kill it is to take the host's power. The test's package has to call Main first.
func StartProcesses(t testing.TB) *Pool { return start(t, &process{bad: true}) }

// StartServers does so with disks as they are, for measurements.
func StartServers(t testing.TB) *Pool { return start(t, &process{}) }

// variable says to a process which member it is.
const variable = "HOLDFAST_TEST_MEMBER"

// process is the process of a member.
type process struct {
	command      *exec.Cmd
	input        io.WriteCloser
	output       *bufio.Reader
	bad          bool // its disks lose what was not made durable
	incarnations uint64
}

// setup is what a process is told of its member.
type setup struct {
	Identity  *member.Identity
	Addresses [model.NumLinks]string
	Folder    string
	Socket    string
	Seed      uint64 // of what its disks lose; 0: nothing
	Lag       time.Duration
	Frail     bool
	LinkDelay time.Duration
}

func (p *process) start(m *Member) {
	m.t.Helper()
	if p.bad {
		p.incarnations++
	}
	text, err := json.Marshal(setup{m.identity, m.addresses, m.folder, m.Socket, p.incarnations, m.Lag, m.Frail, m.LinkDelay})
	require.NoError(m.t, err)
	p.command = exec.Command(os.Args[0])
	p.command.Env = append(os.Environ(), variable+"="+string(text))
	p.command.Stderr = os.Stderr
	p.input, err = p.command.StdinPipe()
	require.NoError(m.t, err)
	out, err := p.command.StdoutPipe()
	require.NoError(m.t, err)
	require.NoError(m.t, p.command.Start())
	p.output = bufio.NewReader(out)
	said, err := p.output.ReadString('\n')
	require.NoError(m.t, err, "the daemon of %s did not start: %s", m.identity.Name, said)
}

func (p *process) end(m *Member, by os.Signal) {
	if p.command == nil {
		return
	}
	_ = p.command.Process.Signal(by)
	_ = p.command.Process.Signal(syscall.SIGCONT) // one that is stopped ends now too
	err := p.command.Wait()
	if status, ok := p.command.ProcessState.Sys().(syscall.WaitStatus); by == os.Interrupt && err != nil && (!ok || !status.Signaled()) {
		m.t.Errorf("the daemon of %s ended by itself: %v", m.identity.Name, err)
	}
	p.command = nil
}

// Kill takes the power of a member in a process.
func (m *Member) Kill() { m.process.end(m, os.Kill) }

// Pause stops the process of a member, Continue lets it go on.
func (m *Member) Pause()    { _ = m.process.command.Process.Signal(syscall.SIGSTOP) }
func (m *Member) Continue() { _ = m.process.command.Process.Signal(syscall.SIGCONT) }

// Fault has something on a member fail until Heal: "write FILE" and "read FILE", of a copy's files data, marks and sums, "full FILE", "hang FILE", or "cut
// LINK", of a1, a2 and mgmt.
func (m *Member) Fault(what string) {
	m.t.Helper()
	_, err := fmt.Fprintln(m.process.input, what)
	require.NoError(m.t, err)
}

// Heal ends all faults.
func (m *Member) Heal() { m.Fault("heal") }

// Main is a member's process if this is to be one; then it does not return. TestMain calls it first.
func Main() { MainWith(func(*daemon.Config) {}) }

// MainWith is like Main, and lets the test's package change the member's configuration.
func MainWith(configure func(*daemon.Config)) {
	text := os.Getenv(variable)
	if text == "" {
		return
	}
	var s setup
	err := json.Unmarshal([]byte(text), &s)
	if err == nil {
		err = s.run(configure)
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
	os.Exit(0)
}

// run is the life of a member's process.
func (s *setup) run(configure func(*daemon.Config)) error {
	process := launch.New(context.Background())
	ctx, stop := process.Context(), process.Cancel
	faults, meter := &faults{}, &meter{lag: s.Lag}
	m := &Member{folder: s.Folder, Socket: s.Socket, identity: s.Identity, addresses: s.Addresses}
	shelf := devicetest.New(s.Seed)
	shelf.Fault = faults.device
	if s.Seed != 0 || s.Frail {
		m.Devices = shelf
	} else {
		m.Devices = meter
	}
	cfg := m.config()
	if s.Seed != 0 {
		cfg.Engine.Mirror.ActiveExtents, cfg.Engine.Mirror.Linger = 16, 50*time.Millisecond // so that a small disk has extents that are taken out of the write intent, too
	} else {
		cfg.Engine.Mirror.Compare = mirror.Week // as always, but for other tests
	}
	cfg.Cable, cfg.Hooks.Effect = faults.cable, meter.countEffect
	if s.LinkDelay > 0 {
		cfg.Network = slownet.Network{Delay: s.LinkDelay}
	}
	if s.Identity.Role == member.Host {
		cfg.Hypervisor = meter.network.NewHost()
	}
	configure(&cfg)
	process.Listen = m.listener(cfg.Log)
	cfg.Started = func(*daemon.Daemon) { fmt.Println("ready") }
	go func() {
		for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
			if !meter.answer(ctx, lines.Text()) {
				faults.set(lines.Text())
			}
		}
		stop(errStopped) // the test has ended
	}()
	signals := make(chan os.Signal, 1)
	signal.Notify(signals, os.Interrupt)
	go func() {
		<-signals
		stop(errStopped)
	}()
	daemon.BoundGarbage()
	process.Start(cfg)
	if err := process.Wait(); !errors.Is(err, errStopped) {
		return err
	}
	shelf.SyncAll()
	return nil
}

// faults are those of one member.
type faults struct {
	any atomic.Bool

	mu    sync.Mutex
	now   map[string]bool
	heals chan struct{} // closed when all ends
	conns map[net.Conn]model.Link
}

func (f *faults) set(what string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if what == "heal" {
		if f.now != nil {
			close(f.heals)
		}
		f.now = nil
		f.any.Store(false)
		return
	}
	if f.now == nil {
		f.now, f.heals = map[string]bool{}, make(chan struct{})
	}
	f.now[what] = true
	f.any.Store(true)
	if name, cut := strings.CutPrefix(what, "cut "); cut {
		for conn, l := range f.conns {
			if l.String() == name {
				_ = conn.Close()
				delete(f.conns, conn)
			}
		}
	}
}

func (f *faults) device(file string, write bool) error {
	if !f.any.Load() {
		return nil
	}
	if strings.HasSuffix(file, ".img") || strings.HasPrefix(file, "data-") { // a disk that the guest brought, or another one than the first
		file = "data"
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	if heals := f.heals; f.now["hang "+file] {
		f.mu.Unlock()
		<-heals
		f.mu.Lock()
	}
	switch {
	case write && f.now["full "+file]:
		return unix.ENOSPC
	case write && f.now["write "+file] || !write && f.now["read "+file]:
		return unix.EIO
	}
	return nil
}

func (f *faults) cable(l model.Link, conn net.Conn) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.now["cut "+l.String()] {
		return unix.EHOSTUNREACH
	}
	if f.conns == nil {
		f.conns = map[net.Conn]model.Link{}
	}
	f.conns[conn] = l
	return nil
}

// Pid is the number of the member's process.
func (m *Member) Pid() int { return m.process.command.Process.Pid }
