package replica

import (
	"bytes"
	"context"
	"net"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"holdfast/engine/model"
	"holdfast/xen/hypervisor/state"
	"holdfast/xen/vm/checkpoint/budget"
)

// pair is a Sender and a Receiver with a budget.
type pair struct {
	*Sender
	budget *budget.Budget
	whole  chan *Checkpoint
	ended  chan error // each connection, at the Receiver
}

// newPair connects them.
func newPair(t *testing.T, limit int64) *pair {
	p := &pair{budget: budget.New(limit), whole: make(chan *Checkpoint, 10), ended: make(chan error, 1)}
	account := p.budget.Account()
	account.Open()
	r := &Receiver{Twin: 1, Memory: &account, Whole: func(c *Checkpoint, _ *model.Message) { p.whole <- c }}
	dial := func(ctx context.Context) (net.Conn, error) {
		here, there := net.Pipe()
		go func() {
			defer there.Close()
			if _, err := ReadHello(there); err == nil {
				p.ended <- r.ServeContext(ctx, there)
				<-t.Context().Done() // no second connection
			}
		}()
		return here, nil
	}
	p.Sender = NewSender(t.Context(), Hello{VM: 1, Session: 7}, dial, func(model.Epoch) {}, func() {})
	t.Cleanup(p.Close)
	_, err := p.Twin()
	require.NoError(t, err)
	return p
}

// send sends a checkpoint of so many pages that cannot be encoded in less.
func (p *pair) send(epoch model.Epoch, n int) {
	pages := state.Pages{Absent: []state.Range{{First: 1 << 20, End: 2 << 20}}}
	for f := range state.Frame(n) {
		pages.Add(f, bytes.Repeat([]byte{byte(epoch)}, state.PageBytes))
	}
	p.Checkpoint(epoch, &pages, &state.Machine{Context: []byte{1}, Platform: []byte{2}})
	p.Message(&model.Message{Kind: model.MsgCheckpoint, VM: 1, Session: 7, Epoch: epoch})
}

func (p *pair) used() int64 {
	_, used, _ := p.budget.Usage()
	return used
}

func await[T any](t *testing.T, c <-chan T) (value T) {
	t.Helper()
	select {
	case value = <-c:
	case <-time.After(time.Minute):
		t.Fatal("nothing came")
	}
	return value
}

func TestCheckpointHasAbsentRangesAndPlatform(t *testing.T) {
	p := newPair(t, 8<<20)
	p.send(1, 10)
	got := await(t, p.whole)
	require.Equal(t, 10, got.Changes[len(got.Changes)-1].Len())
	require.NotEmpty(t, got.Changes[0].Absent)
	require.NotEmpty(t, got.Machine.Platform)
}

// A receiver of release efa71654 would send no limit otherwise.
func TestHelloAsksForTheLimit(t *testing.T) {
	require.Equal(t, []byte{1, 0, 7, 0, 0, 0, 0, 0, 0, 0, 9, 0, 0, 0, 0, 0, 0, 0x80}, Hello{VM: 1, Session: 7, Copy: 9}.encode())
}

func TestCheckpointOfTheLimitFitsTheShare(t *testing.T) {
	p := newPair(t, 16<<20)
	limit, _ := p.Limit()
	p.send(1, limit)
	c := await(t, p.whole)
	require.InEpsilon(t, 12<<20, p.used(), 0.02)
	c.Release()
	require.Eventually(t, func() bool { return p.used() == 0 }, time.Minute, time.Millisecond)
}

func TestSenderThatIgnoresTheLimitIsRefused(t *testing.T) {
	const limit = 4 << 20
	p := newPair(t, limit)
	p.send(1, 3*limit/state.PageBytes)
	require.ErrorIs(t, await(t, p.ended), ErrTooLarge)
	require.Empty(t, p.whole)
	_, used, peak := p.budget.Usage()
	require.Zero(t, used)
	require.LessOrEqual(t, peak, int64(limit))
}

// Two checkpoints that do not fit together are no reason to refuse the second: it waits until the first is in the twin.
func TestReceiverWaitsForItsTwin(t *testing.T) {
	p := newPair(t, 4<<20)
	p.send(1, 700)
	first := await(t, p.whole)
	require.NoError(t, p.Flush())
	p.send(2, 700)
	require.Never(t, func() bool { return len(p.whole)+len(p.ended) > 0 }, 100*time.Millisecond, time.Millisecond)
	first.Release()
	require.Len(t, await(t, p.whole).Changes, 4)

	p.send(3, 700)
	p.Close()
	require.NotErrorIs(t, await(t, p.ended), ErrTooLarge, "the wait ends with its connection")
}

// Pages of the first copy go straight into the twin, so after a checkpoint they would spoil it.
func TestFirstCopyAfterCheckpointIsRefused(t *testing.T) {
	p := newPair(t, 4<<20)
	p.send(1, 1)
	var pages state.Pages
	pages.Add(1, make([]byte, state.PageBytes))
	require.NoError(t, p.Copy(&pages))
	require.ErrorIs(t, await(t, p.ended), ErrPart)
}
