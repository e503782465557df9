package daemon_test

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"holdfast/engine/model"
	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/testbed/daemontest"
)

// linkDelay is long enough for a guest to answer several requests while a checkpoint travels.
const linkDelay = 20 * time.Millisecond

// overlapPool has the ft VM db on a, and delayed links.
type overlapPool struct {
	*daemontest.Pool
	t *testing.T

	// Of a's checkpoints.
	sent, released atomic.Uint64 // the newest ones
	most           atomic.Uint64 // that were sent and not released at the same time

	mu     sync.Mutex
	counts []uint64 // that clients were told
}

// startOverlapPool calls prepare for both hosts while their daemons are stopped, and then protect.
func startOverlapPool(t *testing.T, prepare, protect func(*daemontest.Member)) *overlapPool {
	p := &overlapPool{Pool: daemontest.Start(t), t: t}
	p.A.Hooks.Effect = p.observe
	p.DelayLinks(linkDelay / 20)
	for _, m := range []*daemontest.Member{p.A, p.B} {
		restartWith(m, func() {
			m.ShortEpochs = true
			prepare(m)
		})
	}
	p.A.Await(func(s *v1.StatusResponse) bool { return s.Majority && s.Redundant })
	protect(p.A)
	p.A.Await(oneRedundantVM)
	p.B.Await(oneRedundantVM)
	return p
}

func protectWithoutDisk(m *daemontest.Member) { m.Protect("db", "ft") }

func (p *overlapPool) observe(e *model.Effect) {
	switch m := &e.Message; {
	case e.Kind == model.EffectRelease:
		p.released.Store(uint64(e.Epoch))
	case e.Kind != model.EffectSend || m.Kind != model.MsgCheckpoint:
	case m.Flags.Has(model.FlagFull): // it has no output to release
		p.sent.Store(uint64(m.Epoch))
		p.released.Store(uint64(m.Epoch))
	default:
		p.sent.Store(max(p.sent.Load(), uint64(m.Epoch)))
		p.most.Store(max(p.most.Load(), p.inFlight()))
	}
}

func (p *overlapPool) inFlight() uint64 { return p.sent.Load() - p.released.Load() }

// load has a new client ask every few milliseconds, until stop is called. It also slows the links down: the engine times a capture
// to end when it expects the last acknowledgement, so two checkpoints travel together when that is late.
func (p *overlapPool) load() (stop func()) {
	p.DelayLinks(linkDelay)
	ctx, cancel := context.WithCancel(p.t.Context())
	var clients sync.WaitGroup
	clients.Go(func() {
		for ; ctx.Err() == nil; time.Sleep(linkDelay / 3) {
			clients.Go(func() {
				if count, err := p.Network.Count(ctx, "db"); err == nil {
					p.mu.Lock()
					defer p.mu.Unlock()
					p.counts = append(p.counts, count)
				}
			})
		}
	})
	return func() {
		cancel()
		clients.Wait()
	}
}

// failOver cuts a's power a while after it has got two checkpoints in flight, and checks that b's guest knows all that clients do.
func (p *overlapPool) failOver(after time.Duration) {
	stop := p.load()
	time.Sleep(10 * linkDelay)
	require.Eventually(p.t, func() bool { return p.inFlight() == 2 }, 10*time.Second, time.Millisecond)
	time.Sleep(after)
	p.A.PowerOff()
	stop()
	require.EqualValues(p.t, 2, p.most.Load(), "checkpoints in flight")

	ctx, cancel := context.WithTimeout(p.t.Context(), time.Minute)
	defer cancel()
	count, err := p.Network.Count(ctx, "db")
	require.NoError(p.t, err)
	require.Greater(p.t, count, slices.Max(p.counts))
	require.Empty(p.t, p.Network.Complaints())
}

// TestFailoverWithTwoCheckpointsInFlight: the primary is lost at several moments of a round trip.
func TestFailoverWithTwoCheckpointsInFlight(t *testing.T) {
	t.Parallel()
	for _, after := range []time.Duration{0, linkDelay / 2, linkDelay * 3 / 2} {
		daemontest.RunVirtual(t, fmt.Sprint(after), func(t *testing.T) {
			p := startOverlapPool(t, func(*daemontest.Member) {}, protectWithoutDisk)
			twin := p.B.Host.Guest("db")
			p.failOver(after)
			require.Same(t, twin, p.B.Host.Guest("db"), "the guest has resumed, not booted")
		})
	}
}

// TestOverlappingEpochsKeepTheirDiskWrites: the guest writes each count to its disk, and complains if it finds another one there.
func TestOverlappingEpochsKeepTheirDiskWrites(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		p := startOverlapPool(t,
			func(m *daemontest.Member) { m.Host.GiveDisks(m.Disk) },
			func(m *daemontest.Member) { m.ProtectDisk("db", "ft", 1<<20) })
		p.failOver(0)
	})
}

// TestLargeCheckpointsDoNotOverlap: two of them would not fit into the guest's share of the budget.
func TestLargeCheckpointsDoNotOverlap(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		p := startOverlapPool(t, func(m *daemontest.Member) {
			m.Host.AddMemory(1024)
			m.CheckpointMemory = 16 << 20
		}, protectWithoutDisk)
		p.A.Host.Guest("db").Churn(128)
		time.Sleep(10 * linkDelay)
		p.most.Store(0)
		stop := p.load()
		time.Sleep(20 * linkDelay)
		stop()
		require.NotEmpty(t, p.counts)
		require.EqualValues(t, 1, p.most.Load(), "checkpoints in flight")
		require.Zero(t, metric(t, p.A, "holdfast_vm_checkpoint_overflows_total"))
	})
}
