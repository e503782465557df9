package replica

import (
	"context"
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"holdfast/engine/model"
	"holdfast/sim"
	"holdfast/xen/hypervisor/state"
	"holdfast/xen/testbed/memnet"
	"holdfast/xen/vm/checkpoint/budget"
)

const (
	largePages = 16 * state.PartPages
	// aloneTime is what they take on one link of linkRate, in KiB/s.
	aloneTime = 400 * time.Millisecond
	linkRate  = 40 << 10
	silence   = 3 * time.Second
)

// Memory with some random bytes in each page. The two differ in every byte, so deltas save nothing.
var large = sync.OnceValue(func() [2]*state.Pages {
	return [2]*state.Pages{noisyPages(largePages, 64, 1), noisyPages(largePages, 64, 2)}
})

// twoLinks is a Sender and a Receiver on hosts with two links in memory. It is their SecondLink.
type twoLinks struct {
	*Sender
	*twin
	network  *memnet.Network
	stack    *memnet.Stack
	budget   *budget.Budget
	receiver *Receiver

	first   atomic.Int32 // the link of the first connection
	written [2]atomic.Int64
	dials   atomic.Int32
}

func address(link, host int) netip.Addr {
	return netip.AddrFrom4([4]byte{10, 0, byte(link), byte(host)})
}

// newTwoLinks connects them. asks and agrees say whether the sender and the receiver know second connections.
func newTwoLinks(t *testing.T, asks, agrees bool, memory int64) *twoLinks {
	l := &twoLinks{network: memnet.New(1, silence), budget: budget.New(memory)}
	l.stack = l.network.NewHost(address(0, 1), address(1, 1)).NewStack()
	there := l.network.NewHost(address(0, 2), address(1, 2)).NewStack()
	t.Cleanup(l.stack.Drop)
	t.Cleanup(there.Drop)
	account := l.budget.Account()
	account.Open()
	l.twin, l.receiver = newTwin()
	r, apply := l.receiver, l.receiver.Whole
	r.Memory, r.Spread = &account, asks && agrees
	r.Whole = func(c *Checkpoint, m *model.Message) {
		apply(c, m)
		c.Release()
	}
	serve := gated(t.Context(), r)
	for link := range 2 {
		l.change(link, func(w *sim.Wire) { w.Bandwidth = linkRate })
		listener, err := there.Listen(t.Context(), netip.AddrPortFrom(address(link, 2), 1).String())
		require.NoError(t, err)
		go func() {
			for conn, err := listener.Accept(); err == nil; conn, err = listener.Accept() {
				go serve(conn)
			}
		}()
	}
	dial := func(ctx context.Context) (net.Conn, error) { return l.dialLink(ctx, l.first.Load()) }
	l.Sender = NewSender(t.Context(), Hello{VM: 1, Session: 7, Spread: asks}, dial, func(model.Epoch) {}, func() {})
	t.Cleanup(l.Close)
	l.Resize(Window, 0)
	l.Spread(l)
	_, err := l.Twin()
	require.NoError(t, err)
	return l
}

// gated serves connections as the daemon does: a first one ends the one before it, and waits for that.
func gated(ctx context.Context, r *Receiver) func(net.Conn) {
	turn, newest := make(chan struct{}, 1), new(atomic.Pointer[context.CancelFunc])
	return func(conn net.Conn) {
		ctx, hangUp := context.WithCancel(ctx)
		defer hangUp()
		context.AfterFunc(ctx, func() { _ = conn.Close() })
		switch hello, err := ReadHello(conn); {
		case err != nil:
		case hello.Second:
			_ = r.ServeSecond(conn)
		default:
			if earlier := newest.Swap(&hangUp); earlier != nil {
				(*earlier)()
			}
			turn <- struct{}{}
			_ = r.ServeContext(ctx, conn)
			<-turn
		}
	}
}

type countedConn struct {
	net.Conn
	bytes *atomic.Int64
}

func (c countedConn) Write(b []byte) (int, error) {
	n, err := c.Conn.Write(b)
	c.bytes.Add(int64(n))
	return n, err
}

func (l *twoLinks) dialLink(ctx context.Context, link int32) (net.Conn, error) {
	l.dials.Add(1)
	conn, err := l.stack.Dial(ctx, "", netip.AddrPortFrom(address(int(link), 2), 1).String())
	return countedConn{conn, &l.written[link]}, err
}

func (l *twoLinks) Dial(ctx context.Context) (net.Conn, error) {
	return l.dialLink(ctx, 1-l.first.Load())
}
func (l *twoLinks) Prefer() { l.first.Store(1 - l.first.Load()) }

// change changes both directions of a link.
func (l *twoLinks) change(link int, change func(*sim.Wire)) {
	l.network.Change(address(link, 1), address(link, 2), change)
	l.network.Change(address(link, 2), address(link, 1), change)
}

func (l *twoLinks) queue(epoch model.Epoch, pages *state.Pages) {
	l.Cork()
	l.Checkpoint(epoch, pages, &state.Machine{})
	l.Message(&model.Message{Kind: model.MsgCheckpoint, VM: 1, Session: 7, Epoch: epoch})
}

// checkpoint sends one, checks that it arrived and left no memory behind, and returns how long that took.
func (l *twoLinks) checkpoint(t *testing.T, epoch model.Epoch, pages *state.Pages) time.Duration {
	t.Helper()
	began := time.Now()
	l.queue(epoch, pages)
	require.Equal(t, epoch, await(t, l.whole))
	took := time.Since(began)
	require.NoError(t, l.Flush())
	l.requireEqual(t, pages)
	_, used, _ := l.budget.Usage()
	require.Zero(t, used)
	return took
}

// firstCopy is like checkpoint for a round of the first copy.
func (l *twoLinks) firstCopy(t *testing.T, pages *state.Pages) time.Duration {
	t.Helper()
	began := time.Now()
	require.NoError(t, l.Copy(pages))
	require.NoError(t, l.Flush())
	l.requireEqual(t, pages)
	return time.Since(began)
}

func inBubble(t *testing.T, name string, test func(*testing.T)) {
	t.Run(name, func(t *testing.T) { synctest.Test(t, test) })
}

func TestBacklogTakesBothLinks(t *testing.T) {
	for name, c := range map[string]struct {
		asks, agrees bool
		memory       int64
		both         bool
	}{
		"both new":         {true, true, 64 << 20, true},
		"earlier receiver": {true, false, 64 << 20, false},
		"earlier sender":   {false, true, 64 << 20, false},
	} {
		inBubble(t, name, func(t *testing.T) {
			l := newTwoLinks(t, c.asks, c.agrees, c.memory)
			for _, took := range []time.Duration{l.firstCopy(t, large()[0]), l.checkpoint(t, 1, large()[1])} {
				t.Log("it took", took)
				if c.both {
					require.Less(t, took, aloneTime*6/10)
				} else {
					require.InEpsilon(t, aloneTime, took, 0.02)
				}
			}
			require.InEpsilon(t, 2*largePages*state.PageBytes, l.written[0].Load()+l.written[1].Load(), 0.01, "nothing is sent twice")
			require.Equal(t, c.both, l.written[1].Load() > 0)
		})
	}
}

func TestSmallCheckpointsStayOnOneLink(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newTwoLinks(t, true, true, 64<<20)
		before := l.checkpoint(t, 1, noisyPages(50, 64, 3))
		require.EqualValues(t, 1, l.dials.Load())
		l.checkpoint(t, 2, large()[0])
		require.NotZero(t, l.written[1].Swap(0))
		l.change(1, func(w *sim.Wire) { w.Cut = true })
		require.Equal(t, before, l.checkpoint(t, 3, noisyPages(50, 64, 4)))
		require.Zero(t, l.written[1].Load())
	})
}

// The cut is silent, so only the comparison with the other link can find it before TCP's timeout.
func TestEitherLinkIsCut(t *testing.T) {
	for link := range 2 {
		for i, at := range []time.Duration{0, 1, 26, 51, 90, 130, 160} {
			at *= time.Millisecond
			inBubble(t, fmt.Sprintf("link %d after %v", link, at), func(t *testing.T) {
				l := newTwoLinks(t, true, true, 64<<20)
				time.AfterFunc(at, func() { l.change(link, func(w *sim.Wire) { w.Cut = true }) })
				var took time.Duration
				if i%2 == 0 {
					took = l.firstCopy(t, large()[0])
				} else {
					took = l.checkpoint(t, 1, large()[0])
				}
				require.Less(t, took, aloneTime+2*patience)
			})
		}
	}
}

func TestPoorLinkDoesNotHoldTheOtherUp(t *testing.T) {
	for name, c := range map[string]struct {
		fault func(*sim.Wire)
		most  time.Duration // for three checkpoints
	}{
		"half as fast":    {func(w *sim.Wire) { w.Bandwidth = linkRate / 2 }, 3 * aloneTime * 8 / 10},
		"a tenth as fast": {func(w *sim.Wire) { w.Bandwidth = linkRate / 10 }, 3*aloneTime + 4*patience},
		"hardly moving":   {func(w *sim.Wire) { w.Bandwidth = 100 }, 3*aloneTime + 4*patience},
		"lossy":           {func(w *sim.Wire) { w.Loss = 500_000 }, 3*aloneTime + 4*patience},
	} {
		for link := range 2 {
			inBubble(t, fmt.Sprint("link ", link, " is ", name), func(t *testing.T) {
				l := newTwoLinks(t, true, true, 64<<20)
				l.change(link, c.fault)
				var took time.Duration
				for epoch := range model.Epoch(3) {
					took += l.checkpoint(t, epoch+1, large()[epoch%2])
				}
				t.Log("they took", took)
				require.Less(t, took, c.most)
			})
		}
	}
}

func TestTwoThinLinksAreBothKept(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newTwoLinks(t, true, true, 64<<20)
		for link := range 2 {
			l.change(link, func(w *sim.Wire) { w.Bandwidth = linkRate / 40 })
		}
		require.Less(t, l.checkpoint(t, 1, large()[0]), 40*aloneTime*6/10)
		require.EqualValues(t, 2, l.dials.Load())
	})
}

func TestRepairedLinkIsUsedAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newTwoLinks(t, true, true, 64<<20)
		time.AfterFunc(50*time.Millisecond, func() { l.change(0, func(w *sim.Wire) { w.Cut = true }) })
		l.checkpoint(t, 1, large()[0])
		l.change(0, func(w *sim.Wire) { w.Cut = false })
		time.Sleep(shortestRetry)
		require.Less(t, l.checkpoint(t, 2, large()[1]), aloneTime*6/10)
	})
}

func TestSlowTwinIsNotBlamedOnALink(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newTwoLinks(t, true, true, 64<<20)
		l.receiver.Write = func(changes *state.Changes) error {
			time.Sleep(2 * patience)
			return l.twin.write(changes)
		}
		l.firstCopy(t, large()[0])
		require.EqualValues(t, 2, l.dials.Load())
	})
}

func TestEarlyPartsStayWithinTheShare(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const memory = 8 << 20 // three quarters of it are the share
		l := newTwoLinks(t, true, true, memory)
		time.AfterFunc(30*time.Millisecond, func() { l.change(1, func(w *sim.Wire) { w.Cut = true }) })
		require.Less(t, l.firstCopy(t, large()[0]), aloneTime+2*patience)
		_, used, peak := l.budget.Usage()
		require.Zero(t, used)
		require.Greater(t, peak, 2*receivedBytes(state.PartPages*state.PageBytes))
		require.LessOrEqual(t, peak, int64(memory*3/4))
	})
}

func TestOverlappingCheckpointsArriveInOrder(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newTwoLinks(t, true, true, 64<<20)
		l.change(1, func(w *sim.Wire) { w.Delay = 20 * time.Millisecond })
		l.queue(1, large()[0])
		l.queue(2, large()[1])
		require.EqualValues(t, 1, await(t, l.whole))
		l.requireEqual(t, large()[0])
		require.EqualValues(t, 2, await(t, l.whole))
		l.requireEqual(t, large()[1])
		require.NotZero(t, l.written[1].Load())
	})
}

func TestCorkDoesNotHoldBackTheCheckpointBefore(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newTwoLinks(t, false, false, 64<<20)
		l.queue(1, noisyPages(3*state.PartPages+1, 64, 1))
		l.Cork()
		l.Checkpoint(2, noisyPages(1, 64, 2), &state.Machine{})
		require.EqualValues(t, 1, await(t, l.whole))
	})
}

// To a released receiver the flags are part of the copy number, which it only compares.
func TestFlagsKeepCopiesInOrder(t *testing.T) {
	earlier := Hello{VM: 1, Session: 7, Copy: 9, Compress: true, Spread: true}
	later, second := earlier, earlier
	later.Copy, second.Second = 10, true
	number := func(h Hello) uint64 { return binary.LittleEndian.Uint64(h.encode()[10:]) }
	require.Less(t, number(earlier), number(later))
	require.Equal(t, second, decodeHello(second.encode()))
	require.Zero(t, (&Receiver{}).limitWord()&spreadBit)
}

// serveBoth gives a Receiver two connections with these bytes. It returns why it ended before they were closed, or nil.
func serveBoth(t *testing.T, r *Receiver, first, second []byte) (err error) {
	ctx, cancel := context.WithCancel(t.Context())
	connect := func(stream []byte) net.Conn {
		here, there := net.Pipe()
		context.AfterFunc(ctx, func() { _ = here.Close() })
		go func() { _, _ = io.Copy(io.Discard, here) }()
		time.AfterFunc(time.Second, func() { _, _ = here.Write(stream) })
		return there
	}
	ended := make(chan error, 1)
	go func() { ended <- r.ServeContext(ctx, connect(first)) }()
	synctest.Wait()
	go func() { _ = r.ServeSecond(connect(second)) }()
	select {
	case err = <-ended:
		cancel()
	case <-time.After(time.Minute):
		cancel()
		<-ended
	}
	return err
}

var emptyPart = []byte{5, 0, 0, 0, byte(partPages), 0, 0, 0, 0}

func TestDamagedNumbers(t *testing.T) {
	for name, c := range map[string]struct {
		first, second []byte
		want          error
	}{
		"in order":  {slices.Concat(emptyPart, skipTo(2), emptyPart), slices.Concat(skipTo(1), emptyPart), nil},
		"twice":     {slices.Concat(skipTo(1), emptyPart), slices.Concat(skipTo(1), emptyPart), ErrPart},
		"backwards": {nil, slices.Concat(skipTo(5), skipTo(4)), ErrPart},
		"huge":      {skipTo(1 << 63), nil, ErrPart},
		"short":     {[]byte{2, 0, 0, 0, byte(partSkip), 0}, nil, ErrPart},
	} {
		inBubble(t, name, func(t *testing.T) {
			_, r := newTwin()
			r.Spread = true
			require.ErrorIs(t, serveBoth(t, r, c.first, c.second), c.want)
		})
	}
	inBubble(t, "not agreed", func(t *testing.T) {
		_, r := newTwin()
		require.ErrorIs(t, serveBoth(t, r, skipTo(0), nil), ErrPart)
	})
}

// Whatever comes on two connections, the Receiver neither panics nor hangs, and Close gives all memory back.
func FuzzTwoConnections(f *testing.F) {
	f.Add(slices.Concat(emptyPart, skipTo(2), emptyPart), slices.Concat(skipTo(1), emptyPart))
	f.Add(slices.Concat(skipTo(1000), emptyPart), slices.Concat(skipTo(3), emptyPart, emptyPart[:7]))
	f.Fuzz(func(t *testing.T, first, second []byte) {
		synctest.Test(t, func(t *testing.T) {
			host := budget.New(8 << 20)
			account := host.Account()
			account.Open()
			r := &Receiver{
				Twin: 1, Memory: &account, Compress: true, Spread: true,
				Write: func(*state.Changes) error { return nil },
				Whole: func(c *Checkpoint, _ *model.Message) { c.Release() },
			}
			_ = serveBoth(t, r, first, second)
			_, used, _ := host.Usage()
			require.Equal(t, r.open.bytes, used, "only the parts that were taken are kept")
			r.Close()
			_, used, _ = host.Usage()
			require.Zero(t, used)
		})
	})
}

// Whatever a receiver answers on two connections, the Sender does not panic, and can be closed.
func FuzzAnswers(f *testing.F) {
	words := func(all ...uint64) []byte {
		b, _ := binary.Append(nil, binary.LittleEndian, all)
		return b
	}
	const offer = limitBit | spreadBit | spreadLimit
	f.Add(words(1, offer, 0, receiptBit, 1, 3), words(1, 0, receiptBit|1, 2))
	f.Add(words(1, offer, 0, receiptBit|99, 99), words(2, 99, limitBit))
	pages := noisyPages(80, 64, 1)
	f.Fuzz(func(t *testing.T, first, second []byte) {
		synctest.Test(t, func(t *testing.T) {
			s := NewSender(t.Context(), Hello{Spread: true}, scripted(first).Dial, func(model.Epoch) {}, func() {})
			s.Spread(scripted(second))
			for range 3 {
				s.Checkpoint(1, pages, &state.Machine{})
			}
			time.Sleep(time.Second)
			s.Close()
			queued, confirmed := s.Parts()
			require.LessOrEqual(t, confirmed, queued)
			time.Sleep(time.Second) // the receivers notice it
		})
	})
}

// scripted is a receiver that answers these bytes, a word each millisecond.
type scripted []byte

func (scripted) Prefer() {}

func (s scripted) Dial(context.Context) (net.Conn, error) {
	here, there := net.Pipe()
	go func() { _, _ = io.Copy(io.Discard, there) }()
	go func() {
		for word := range slices.Chunk(s, 8) {
			time.Sleep(time.Millisecond)
			if _, err := there.Write(word); err != nil {
				return
			}
		}
	}()
	return here, nil
}
