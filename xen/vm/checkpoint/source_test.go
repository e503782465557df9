package checkpoint

import (
	"context"
	"net"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"holdfast/engine/model"
	"holdfast/xen/base/worker"
	"holdfast/xen/core/breakpoint"
	"holdfast/xen/core/metrics"
	"holdfast/xen/core/node/nodetest"
	"holdfast/xen/hypervisor"
	"holdfast/xen/hypervisor/state"
	"holdfast/xen/vm/checkpoint/budget"
	"holdfast/xen/vm/checkpoint/replica"
	"holdfast/xen/vm/vmenv"
)

// recordedGuest records what a Source does to its output and disks. It suspends once for each element of suspends.
type recordedGuest struct {
	Guest
	hypervisor.Source
	suspends chan struct{}
	ended    bool // it is gone when it is to resume

	mu    sync.Mutex
	calls []string
}

func (g *recordedGuest) record(call string) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.calls = append(g.calls, call)
}

// takeCalls returns the calls since the last time, once nothing moves any more.
func (g *recordedGuest) takeCalls() (calls []string) {
	synctest.Wait()
	g.mu.Lock()
	defer g.mu.Unlock()
	calls, g.calls = g.calls, nil
	return calls
}

func (g *recordedGuest) EndEpoch(mark bool) ([][][]byte, error) {
	if mark {
		g.record("mark")
	}
	return nil, nil
}

func (g *recordedGuest) Stop(ctx context.Context) error {
	select {
	case <-g.suspends:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

func (g *recordedGuest) Resume() error {
	if g.ended {
		return hypervisor.ErrGone
	}
	return nil
}

func (g *recordedGuest) Streamed() uint64                         { return 0 }
func (g *recordedGuest) Marks() int                               { return 2 }
func (g *recordedGuest) BeginEpoch()                              { g.record("hold disk requests") }
func (g *recordedGuest) Ended() bool                              { return g.ended }
func (g *recordedGuest) Captured()                                { g.record("admit disk requests") }
func (g *recordedGuest) Read([]state.Frame, *state.Pages) error   { return nil }
func (g *recordedGuest) Take(*state.Pages) (state.Machine, error) { return state.Machine{}, nil }

// The metrics library starts a goroutine for the first summary and never ends it, so that must happen outside a synctest bubble.
func init() { metrics.New("pool").Checkpoint("db", 0, 0, 0) }

// pairedSource returns a Source as it is after its first copy. The node's loop does not run yet.
func pairedSource(t *testing.T) (*Source, *recordedGuest) {
	env := &vmenv.Env{ID: 1, Name: "db", Node: nodetest.Open(t), Metrics: metrics.New("pool"), Breakpoints: &breakpoint.Set{}}
	account, guest := budget.New(64<<20).Account(), &recordedGuest{suspends: make(chan struct{}, 2)}
	s := NewSource(t.Context(), Config{Env: env, Worker: &worker.Queue{}, Account: &account}, guest)
	unreachable := func(ctx context.Context) (net.Conn, error) {
		<-ctx.Done()
		return nil, ctx.Err()
	}
	s.used, s.copier.memory = true, newGuestMemory(guest)
	s.copier.buffers.open(&account)
	s.copier.sender.Store(replica.NewSender(t.Context(), replica.Hello{}, unreachable, func(model.Epoch) {}, func() {}))
	return s, guest
}

// The engine may ask for a capture in the very step that hears of the last one. If the disk requests were admitted after that capture
// had resumed the guest, writes of the new epoch would go into its checkpoint (R6).
func TestCaptureWaitsUntilTheLastOneIsReported(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, guest := pairedSource(t)
		guest.suspends <- struct{}{}
		guest.suspends <- struct{}{}
		s.Capture(&model.Effect{Epoch: 1})
		s.Announce(model.LinkA1, &model.Message{Kind: model.MsgCheckpoint, Epoch: 1})
		s.Capture(&model.Effect{Epoch: 2, Flags: model.FlagOn})
		require.Equal(t, []string{"mark", "hold disk requests"}, guest.takeCalls())

		nodetest.Run(t, s.cfg.Env.Node)
		require.Equal(t, []string{"admit disk requests", "mark", "hold disk requests", "admit disk requests"}, guest.takeCalls())
	})
}

// A guest may take seconds to suspend. If its pair has ended by then, the plugs may hold for a new one, which counts only its own
// marks: with one more, each release would be for the epoch before.
func TestCaptureOfAnEndedPairSetsNoMark(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, guest := pairedSource(t)
		s.Capture(&model.Effect{Epoch: 1})
		require.Empty(t, guest.takeCalls())
		s.Unpair()
		guest.suspends <- struct{}{}
		require.Equal(t, []string{"hold disk requests"}, guest.takeCalls())
		require.Nil(t, s.copier.sender.Load(), "a checkpoint without a mark must never be announced")
	})
}

// For a failed capture the engine would drop the secondary, which has to take over now. The disks outlive the guest, and must not
// go on holding requests.
func TestCaptureOfAGuestThatHasEndedIsNotReported(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, guest := pairedSource(t)
		guest.ended = true
		guest.suspends <- struct{}{}
		s.Capture(&model.Effect{Epoch: 1})
		nodetest.Run(t, s.cfg.Env.Node)
		require.Equal(t, []string{"mark", "hold disk requests", "admit disk requests"}, guest.takeCalls())
		require.Nil(t, s.copier.reported)
		require.False(t, s.Capturing())
	})
}

// Replies wait for seconds before a silent secondary is given up. That says nothing about the time without one, or with the next.
func TestSpeedShareEndsWithItsPair(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, _ := pairedSource(t)
		guest, m := &modelGuest{state: blocked}, &s.copier.meter
		m.begin(guest, func() time.Duration { return 0 }, &s.cfg.Env.Stall)
		shareAfter := func(seconds int) float64 {
			for range seconds {
				time.Sleep(time.Second)
				_, err := m.count(guest, 0)
				require.NoError(t, err)
				s.Poll()
			}
			return s.Status().SpeedShare
		}
		s.cfg.Env.Stall.SetOutput(true)
		require.InDelta(t, 0, shareAfter(5), 0.01)

		s.Unpair()
		s.cfg.Env.Stall.SetOutput(false) // the plugs let it pass
		synctest.Wait()
		s.Poll()
		require.Zero(t, s.Status().SpeedShare)
		require.InDelta(t, 1, shareAfter(2), 0.01)
	})
}

// silentLinks lead to a host that never answers.
type silentLinks struct{ Links }

func (silentLinks) Dial(ctx context.Context, _ model.NodeID, _ model.Link) (net.Conn, error) {
	<-ctx.Done()
	return nil, ctx.Err()
}

// A first copy waits for its twin without a time limit, and all other work on the VM's domains queues behind it.
func TestFirstCopyThatIsEndedFreesTheWorker(t *testing.T) {
	begin := func(s *Source, session uint64) {
		s.Precopy(&model.Effect{Session: session, Node: 2, Flags: model.FlagOn})
	}
	for name, c := range map[string]struct {
		then func(*Source)
		ends bool
	}{
		"its end":                    {func(s *Source) { s.Precopy(&model.Effect{Session: 2}) }, true},
		"the next copy":              {func(s *Source) { begin(s, 3) }, true},
		"a cancellation":             {(*Source).Cancel, true},
		"the end of another session": {func(s *Source) { s.Precopy(&model.Effect{Session: 1}) }, false},
	} {
		for _, phase := range []string{"queued", "running"} {
			t.Run(name+" while it is "+phase, func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					s, guest := pairedSource(t)
					s.copier.Links = silentLinks{}
					nodetest.Run(t, s.cfg.Env.Node)
					earlierJob := make(chan struct{})
					if phase == "queued" {
						s.cfg.Worker.Add(func() { <-earlierJob })
					}
					require.NoError(t, s.cfg.Env.Node.Do(func() { begin(s, 2) }))
					s.cfg.Worker.Add(func() { guest.record("next job") })
					require.Empty(t, guest.takeCalls())

					require.NoError(t, s.cfg.Env.Node.Do(func() { c.then(s) }))
					close(earlierJob)
					require.Equal(t, c.ends, len(guest.takeCalls()) == 1)
				})
			})
		}
	}
}
