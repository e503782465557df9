package daemontest

import (
	"context"
	"fmt"
	"hash/crc32"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/VictoriaMetrics/metrics"
	"github.com/stretchr/testify/require"

	"holdfast/sim"
	"holdfast/xen/api"
	"holdfast/xen/api/holdfast/v1/holdfastv1connect"
	"holdfast/xen/disk/nbd/nbdtest"
	"holdfast/xen/member/link"
	"holdfast/xen/testbed/memnet"
)

// Virtual runs test in virtual time, in parallel with other tests. A pool that it starts has its links and sockets in memory,
// so reach it with Client, DialDisk and Pool.Links. Files are real, and take no time.
//
// The rules of testing/synctest apply: test must not call t.Run or t.Parallel, and no goroutine may outlive it.
//
// If a test hangs, a goroutine waits for a mutex whose holder waits for I/O or a timer. Look for one without "durable" in the stack dump.
// The message "blocked goroutines remain" means that a goroutine of the daemon ignores its context.
func Virtual(t *testing.T, test func(*testing.T)) {
	skipUnlessSampled(t)
	t.Parallel()
	metrics.NewSet().NewSummary("first") // the first one of a process starts a goroutine that never ends
	synctest.Test(t, func(t *testing.T) {
		bubbles.Store(t, true)
		defer bubbles.Delete(t)
		t.Cleanup(func() { time.Sleep(time.Minute) }) // the clock stops when the test ends, and a goroutine may still sleep
		test(t)
	})
}

// skipUnlessSampled lets about one in N tests run if HOLDFAST_VIRTUAL_SAMPLE is N. The test's name decides, so a new test leaves the
// sample of the others as it is.
func skipUnlessSampled(t *testing.T) {
	text := os.Getenv("HOLDFAST_VIRTUAL_SAMPLE")
	if text == "" {
		return
	}
	n, err := strconv.ParseUint(text, 10, 32)
	require.True(t, err == nil && n > 0, "HOLDFAST_VIRTUAL_SAMPLE is %q, and must be a positive number", text)
	if crc32.ChecksumIEEE([]byte(t.Name()))%uint32(n) != 0 {
		t.Skipf("it is not in the sample of one in %d", n)
	}
}

// RunVirtual is like t.Run for a subtest in virtual time.
func RunVirtual(t *testing.T, name string, test func(*testing.T)) {
	t.Run(name, func(t *testing.T) { Virtual(t, test) })
}

var (
	bubbles   sync.Map // the tests that run in virtual time
	loopbacks sync.Map // *loopback, by the folder of its pool
)

// loopback is the loopback interface and the Unix sockets of a pool in virtual time.
type loopback struct {
	*memnet.Stack
	wires   *memnet.Network
	delayed atomic.Bool // 127.0.0.1 is, so new sockets get another address

	mu      sync.Mutex
	port    int               // the last one that was given out
	sockets map[string]string // the address that stands for each path
}

// newLoopback returns the loopback of the pool in folder, or nil if the test runs in real time.
func newLoopback(t testing.TB, folder string) *loopback {
	if _, virtual := bubbles.Load(t); !virtual {
		return nil
	}
	var addresses []netip.Addr
	for n := range byte(254) {
		addresses = append(addresses, netip.AddrFrom4([4]byte{127, 0, 0, n + 1}))
	}
	wires := memnet.New(1, 3*time.Second)
	l := &loopback{Stack: wires.NewHost(addresses...).NewStack(), wires: wires, port: 10_000, sockets: map[string]string{}}
	loopbacks.Store(folder, l)
	t.Cleanup(func() {
		loopbacks.Delete(folder)
		l.Drop()
	})
	return l
}

// DelayLinks has the links of a pool in virtual time take that much longer each way. A member's sockets do too, until its next Start.
func (p *Pool) DelayLinks(d time.Duration) {
	l, address := p.loopback, netip.AddrFrom4([4]byte{127, 0, 0, 1})
	l.wires.Change(address, address, func(w *sim.Wire) { w.Delay = d })
	l.delayed.Store(true)
}

// network returns l as a link.Network, which is nil if l is.
func (l *loopback) network() link.Network {
	if l == nil {
		return nil
	}
	return l
}

// addresses returns n that nobody has.
func (l *loopback) addresses(n int) (addresses []string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for range n {
		l.port++
		addresses = append(addresses, fmt.Sprintf("127.0.0.1:%d", l.port))
	}
	return addresses
}

// listenSocket listens at a path, in place of whoever did before.
func (l *loopback) listenSocket(path string) (net.Listener, error) {
	address := l.addresses(1)[0]
	if l.delayed.Load() {
		address = strings.Replace(address, "127.0.0.1", "127.0.0.254", 1)
	}
	listener, err := l.Listen(context.Background(), address)
	l.mu.Lock()
	defer l.mu.Unlock()
	l.sockets[path] = address
	return listener, err
}

func (l *loopback) dialSocket(ctx context.Context, path string) (net.Conn, error) {
	l.mu.Lock()
	address := l.sockets[path]
	l.mu.Unlock()
	if address == "" {
		return nil, &net.OpError{Op: "dial", Net: "unix", Addr: &net.UnixAddr{Name: path, Net: "unix"}, Err: syscall.ENOENT}
	}
	return l.Dial(ctx, "", address)
}

// dial connects to a Unix socket, which is in memory if it lies in the folder of a pool in virtual time.
func dial(ctx context.Context, path string) (net.Conn, error) {
	for folder := path; folder != filepath.Dir(folder); folder = filepath.Dir(folder) {
		if l, found := loopbacks.Load(folder); found {
			return l.(*loopback).dialSocket(ctx, path)
		}
	}
	return (&net.Dialer{}).DialContext(ctx, "unix", path)
}

// Client is like api.Dial for a Member.Socket, in real or in virtual time.
func Client(socket string) holdfastv1connect.PoolClient {
	return api.DialWith(func(ctx context.Context) (net.Conn, error) { return dial(ctx, socket) })
}

// DialDisk is like nbdtest.Dial for a Member.Disk, in real or in virtual time.
func DialDisk(socket string) (*nbdtest.Client, error) {
	conn, err := dial(context.Background(), socket)
	if err != nil {
		return nil, err
	}
	return nbdtest.NewClient(conn)
}
