package volume

import (
	"bytes"
	"log/slog"
	"net"
	"path/filepath"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"

	"holdfast/engine/model"
	"holdfast/xen/core/breakpoint"
	"holdfast/xen/core/events"
	"holdfast/xen/core/node/nodetest"
	"holdfast/xen/disk"
	"holdfast/xen/disk/nbd/nbdtest"
	"holdfast/xen/disk/sums"
	"holdfast/xen/hypervisor"
	"holdfast/xen/vm/checkpoint/budget"
	"holdfast/xen/vm/guestconfig"
	"holdfast/xen/vm/vmenv"
)

// host is a Store with a running loop. Its engine knows no VM, so the tests give the effects.
type host struct {
	*Store
	t       *testing.T
	volumes []*Volume
	stop    func()

	listeners sync.Map // *pipeListener by socket
}

// newHost starts a host. Its sockets are in memory, unless an option says otherwise.
func newHost(t *testing.T, options ...func(*Config)) *host {
	t.Helper()
	h, log, state := &host{t: t}, slog.New(slog.DiscardHandler), t.TempDir()
	n := nodetest.Open(t)
	cfg := Config{
		Node: n, Events: events.Open("a", state, "", log), Toolstack: guestconfig.XL(nil),
		Pool: "plant", State: state, Folder: filepath.Join(state, "disks"), Sockets: state, Listen: h.listen,
	}
	cfg.ReservePercent = func() int { return 100 }
	for _, option := range options {
		option(&cfg)
	}
	h.Store = NewStore(cfg)
	var loop sync.WaitGroup
	loop.Go(func() { _ = n.Run() })
	h.stop = sync.OnceFunc(func() {
		n.Fail(nil)
		loop.Wait()
		for _, v := range h.volumes {
			v.Close()
		}
		h.Close()
		cfg.Events.Close()
	})
	t.Cleanup(h.stop)
	return h
}

// do calls f in the loop. In a synctest bubble it fails the test if the loop is blocked for good.
func (h *host) do(f func()) {
	h.t.Helper()
	require.NoError(h.t, h.cfg.Node.Do(f))
}

// testVolume is a volume with its host and its guest.
type testVolume struct {
	*Volume
	*host
	state *fakeGuest
}

// newVolume returns that of a VM db with one disk of 1 MiB. own is the device that its guest brought, if any.
func (h *host) newVolume(id model.VMID, own string) testVolume {
	one := hypervisor.Disk{Name: "xvda", Size: 1 << 20, Properties: hypervisor.DiskProperties{SectorSize: disk.Sector}}
	if own != "" {
		one.Devices = map[model.NodeID]string{1: own}
	}
	definition := hypervisor.Definition{Name: "db", Disks: &hypervisor.Disks{Disk: one, Extent: 64 << 10}}
	env := &vmenv.Env{ID: id, Name: "db", Node: h.cfg.Node, Events: h.cfg.Events, Breakpoints: &breakpoint.Set{}}
	v := testVolume{host: h, state: &fakeGuest{}}
	h.do(func() { v.Volume = h.New(env, definition, new(budget.New(1<<30).Account()), v.state) })
	h.volumes = append(h.volumes, v.Volume)
	return v
}

// openVolume returns a volume on a host of its own, with its copy open.
func openVolume(t *testing.T, options ...func(*Config)) testVolume {
	v := newHost(t, options...).newVolume(1, "")
	require.NotNil(t, v.perform(model.Effect{Kind: model.EffectOpen, ID: 1}))
	return v
}

// perform performs effects, waits for the opener, and returns the open copy.
func (v testVolume) perform(effects ...model.Effect) (c *disk.Copy) {
	v.do(func() {
		for _, e := range effects {
			v.Perform(&e)
		}
	})
	v.Wait()
	v.do(func() { c = v.copy.open })
	return c
}

// drain waits for the I/O in flight.
func (v testVolume) drain() {
	var drained <-chan struct{}
	v.do(func() { drained = v.endIO() })
	<-drained
}

// block returns a block that is full of one byte.
func block(b byte) []byte { return bytes.Repeat([]byte{b}, sums.Block) }

const blockSectors = sums.Block / disk.Sector

func readBlock(t testing.TB, c *disk.Copy, n uint64) []byte {
	t.Helper()
	data := make([]byte, sums.Block)
	require.NoError(t, c.Read(n*blockSectors, data))
	return data
}

// fakeGuest belongs to the loop.
type fakeGuest struct {
	domains    Domains
	interrupts int
	kills      int
	aborted    error
}

func (g *fakeGuest) Domains() Domains { return g.domains }
func (g *fakeGuest) Ended() bool      { return false }
func (g *fakeGuest) Interrupt()       { g.interrupts++ }
func (g *fakeGuest) Abort(why error)  { g.aborted = why }
func (g *fakeGuest) Kill()            { g.kills++ }

type pipeListener struct {
	net.Listener
	conns chan net.Conn
}

func (l *pipeListener) Accept() (net.Conn, error) {
	if conn, ok := <-l.conns; ok {
		return conn, nil
	}
	return nil, net.ErrClosed
}

func (l *pipeListener) Close() error {
	close(l.conns)
	return nil
}

func (h *host) listen(socket string) (net.Listener, error) {
	l := &pipeListener{conns: make(chan net.Conn)}
	h.listeners.Store(socket, l)
	return l, nil
}

// connect offers the disk, and returns the domain's client.
func (v testVolume) connect(domains Domains) *nbdtest.Client {
	v.do(func() {
		v.state.domains = domains
		v.Offer(false)
	})
	_, err := v.Devices()
	require.NoError(v.t, err)
	l, _ := v.listeners.Load(v.disks[0].Socket)
	client, server := net.Pipe()
	l.(*pipeListener).conns <- server
	c, err := nbdtest.New(client)
	require.NoError(v.t, err)
	v.t.Cleanup(func() { _ = c.Close() })
	return c
}

// async runs f on a goroutine of its own, and returns its result.
func async(f func() error) <-chan error {
	result := make(chan error, 1)
	go func() { result <- f() }()
	return result
}
