package operate

import (
	"bufio"
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"connectrpc.com/connect"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"holdfast/xen/api"
	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/testbed/daemontest"
)

// machines are a pool's package managers, service managers and reset lines.
type machines struct {
	*daemontest.Pool
	t        *testing.T
	work     sync.WaitGroup
	downtime time.Duration // of a daemon that restarts

	mu        sync.Mutex
	installed map[string]string
	broken    map[string]error
	restarted []string
	resets    int
	posts     []string // to the webhook
	chatDown  bool
}

// startMachines returns a pool at version 1.0, in which a runs db at level ft, and b runs mail at level ha.
func startMachines(t *testing.T) *machines {
	ms := &machines{Pool: daemontest.Start(t), t: t, downtime: 300 * time.Millisecond, installed: map[string]string{}, broken: map[string]error{}}
	t.Cleanup(ms.work.Wait)
	for _, m := range ms.all() {
		m.Stop()
		ms.install("1.0", m)
		m.Version = "1.0"
		m.Installed = func(context.Context) (string, error) {
			ms.mu.Lock()
			defer ms.mu.Unlock()
			return ms.installed[m.Name()], ms.broken[m.Name()]
		}
		m.Restart = func() { ms.work.Go(func() { ms.restart(m) }) }
		m.Reset = func() error { ms.work.Go(func() { ms.reset(m) }); return nil }
		m.Hooks.DialOut = ms.dialChat
		m.Start()
	}
	ms.awaitRedundancy()
	ms.A.Protect("db", "ft")
	ms.B.ProtectDisk("mail", "ha", 1<<20)
	ms.awaitRedundancy()
	time.Sleep(settleTime)
	return ms
}

func (ms *machines) all() []*daemontest.Member { return []*daemontest.Member{ms.A, ms.B, ms.W} }

func (ms *machines) awaitRedundancy() {
	for _, m := range ms.all() {
		m.Await(func(s *v1.StatusResponse) bool { return api.Shortfall(s) == "" })
	}
}

func (ms *machines) install(version string, on ...*daemontest.Member) {
	ms.mu.Lock()
	defer ms.mu.Unlock()
	for _, m := range on {
		ms.installed[m.Name()] = version
	}
}

// restart is what systemd does. It fails the test unless the other members see a fully redundant pool at that moment.
func (ms *machines) restart(m *daemontest.Member) {
	for _, other := range ms.all() {
		if s := other.Status(); assert.NotNil(ms.t, s, "%s restarts while %s is away", m.Name(), other.Name()) {
			assert.Empty(ms.t, api.Shortfall(s), "%s restarts", m.Name())
		}
	}
	m.Stop()
	time.Sleep(ms.downtime)
	ms.mu.Lock()
	m.Version, ms.restarted = ms.installed[m.Name()], append(ms.restarted, m.Name())
	ms.mu.Unlock()
	m.Start()
}

// dialChat connects to a webhook, which takes one message.
func (ms *machines) dialChat(context.Context, string, string) (net.Conn, error) {
	ms.mu.Lock()
	defer ms.mu.Unlock()
	if ms.chatDown {
		return nil, errors.New("connection refused")
	}
	near, far := net.Pipe()
	go func() {
		defer far.Close()
		if r, err := http.ReadRequest(bufio.NewReader(far)); err == nil {
			body, _ := io.ReadAll(r.Body)
			ms.mu.Lock()
			ms.posts = append(ms.posts, string(body))
			ms.mu.Unlock()
			_, _ = io.WriteString(far, "HTTP/1.1 200 OK\r\nConnection: close\r\nContent-Length: 0\r\n\r\n")
		}
	}()
	return near, nil
}

func (ms *machines) notifyChat(after string) {
	_, _, code := holdfast(ms.t, ms.A.Socket, "settings", "webhook.url=http://127.0.0.1/hook", "alert.after="+after, "report.at=off")
	require.Zero(ms.t, code)
}

func (ms *machines) chat() string {
	ms.mu.Lock()
	defer ms.mu.Unlock()
	return strings.Join(ms.posts, "\n")
}

func (ms *machines) restarts() []string {
	ms.mu.Lock()
	defer ms.mu.Unlock()
	return slices.Clone(ms.restarted)
}

// requireUndisturbed checks that no VM has failed over or was booted.
func (ms *machines) requireUndisturbed(count *uint64) {
	ms.t.Helper()
	counted(ms.t, ms.Pool, count)
	s := ms.W.Status()
	require.Equal(ms.t, []string{"a", "b"}, []string{find(s, "db").RunsOn, find(s, "mail").RunsOn})
	for _, m := range ms.all() {
		out, _, _ := holdfast(ms.t, m.Socket, "events")
		require.NotRegexp(ms.t, "resumed on|boot", out)
	}
}

func TestUpgradeRestartsInTurn(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		ms := startMachines(t)
		var count uint64
		counted(t, ms.Pool, &count)
		out, _, code := holdfast(t, ms.A.Socket, "upgrade")
		require.Zero(t, code)
		require.Equal(t, "All members run version 1.0, and the pool is redundant.\n", out)

		ms.install("1.1", ms.A, ms.W)
		out, _, code = holdfast(t, ms.A.Socket, "upgrade", "--dry-run")
		require.Zero(t, code)
		require.Contains(t, out, "  w   1.0   to 1.1\n  a   1.0   to 1.1\n")
		require.Contains(t, out, "1.0 on b; 1.1 on a, w")
		require.Contains(t, out, "You can downgrade until")
		out, _, _ = holdfast(t, ms.A.Socket, "status")
		require.Contains(t, out, "1.0 (1.1 installed)")
		require.Empty(t, ms.restarts())

		_, errs, code := holdfast(t, ms.A.Socket, "upgrade") // whose own daemon restarts
		require.Equal(t, exitUnfinished, code)
		require.Contains(t, errs, "Install the new one where it is missing")
		require.Equal(t, []string{"w", "a"}, ms.restarts())

		ms.install("1.1", ms.B)
		out, _, code = holdfast(t, ms.W.Socket, "upgrade", "b", "--json")
		require.Zero(t, code)
		require.Contains(t, out, "All members run version 1.1")
		require.Equal(t, []string{"w", "a", "b"}, ms.restarts())
		ms.requireUndisturbed(&count)
	})
}

func TestUpgradeIsQuiet(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		ms := startMachines(t)
		ms.notifyChat("10s")
		ms.install("1.1", ms.W)
		ms.downtime = 20 * time.Second
		_, _, code := holdfast(t, ms.A.Socket, "upgrade", "w")
		require.Equal(t, exitUnfinished, code, "the hosts lack the package")
		require.NotEmpty(t, ms.A.Status().Mutes)
		ms.A.Await(func(s *v1.StatusResponse) bool { return len(s.Mutes) == 0 })
		require.Empty(t, ms.chat())

		ms.work.Wait()
		ms.W.Stop()
		time.Sleep(ms.downtime)
		require.NotEmpty(t, ms.chat(), "the same absence is reported if it is not planned")
	})
}

func TestUpgradeInterruptedAndTwiceAtOnce(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		ms := startMachines(t)
		var count uint64
		counted(t, ms.Pool, &count)
		ms.install("1.1", ms.all()...)
		for tries := 0; len(ms.restarts()) < 3; tries++ { // each is interrupted at another point
			require.Less(t, tries, 10)
			ctx, cancel := context.WithTimeout(t.Context(), 5500*time.Millisecond+time.Duration(tries)*time.Second)
			errs, code := run(ctx, io.Discard, ms.A.Socket, "upgrade")
			cancel()
			require.Contains(t, []int{0, exitInterrupted}, code, errs)
		}
		_, _, code := holdfast(t, ms.A.Socket, "upgrade")
		require.Zero(t, code)
		require.Equal(t, []string{"w", "a", "b"}, ms.restarts())

		ms.install("1.2", ms.all()...)
		var commands sync.WaitGroup
		for _, m := range ms.all() {
			commands.Go(func() {
				_, _, code := holdfast(t, m.Socket, "upgrade", m.Name())
				assert.Zero(t, code)
			})
		}
		commands.Wait()
		require.ElementsMatch(t, []string{"w", "a", "b"}, ms.restarts()[3:])
		ms.requireUndisturbed(&count)
	})
}

func commandOf(t *testing.T, m *daemontest.Member, r *v1.DoRequest) *v1.DoResponse {
	answer, err := daemontest.Client(m.Socket).Do(t.Context(), connect.NewRequest(r))
	if !assert.NoError(t, err) {
		return &v1.DoResponse{}
	}
	return answer.Msg
}

func restartOf(name string) *v1.DoRequest {
	return &v1.DoRequest{Order: &v1.DoRequest_RestartDaemon{RestartDaemon: &v1.AboutMember{Member: name}}}
}

// The daemons protect the pool themselves, whatever their clients do.
func TestRestartDaemonChecksForItself(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		ms := startMachines(t)
		require.Contains(t, commandOf(t, ms.A, restartOf("b")).Text, "already runs")
		ms.install("1.1", ms.all()...)

		answer, err := ms.A.Daemon.Operators().Do(t.Context(), api.Principal{Name: "night-shift", Role: api.Operator}, restartOf("w"))
		require.NoError(t, err)
		require.Contains(t, answer.Text, "requires an administrator")

		ms.mu.Lock()
		ms.broken["b"] = errors.New("holdfastd --check failed: unknown key")
		ms.mu.Unlock()
		require.Contains(t, commandOf(t, ms.A, restartOf("b")).Text, "would not start: holdfastd --check failed: unknown key")
		_, errs, code := holdfast(t, ms.A.Socket, "upgrade")
		require.Equal(t, exitRefused, code, "before the witness is restarted")
		require.Contains(t, errs, "unknown key")
		ms.mu.Lock()
		clear(ms.broken)
		ms.mu.Unlock()

		holdfast(t, ms.A.Socket, "settings", "failure-detection=1s")
		require.Contains(t, commandOf(t, ms.A, restartOf("b")).Next, "failure-detection=default")
		holdfast(t, ms.A.Socket, "settings", "failure-detection=default")

		ms.W.Stop()
		require.Equal(t, "NOT_PROTECTED", commandOf(t, ms.A, restartOf("b")).Code, "although nobody has missed w yet")
		_, errs, code = holdfast(t, ms.A.Socket, "upgrade", "--within", "20s")
		require.Equal(t, exitUnfinished, code)
		require.Contains(t, errs, "Waiting: a cannot reach w.")
		ms.W.Start()
		ms.awaitRedundancy()
		time.Sleep(settleTime)
		require.Empty(t, ms.restarts())

		var commands sync.WaitGroup
		codes := make([]string, 3)
		for i, m := range ms.all() {
			commands.Go(func() { codes[i] = commandOf(t, m, restartOf(m.Name())).Code })
		}
		commands.Wait()
		require.Subset(t, []string{"", "BUSY"}, codes)
		require.GreaterOrEqual(t, strings.Count(strings.Join(codes, " "), "BUSY"), 2)
		time.Sleep(settleTime) // for the one that may have won
	})
}
