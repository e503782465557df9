package link

import (
	"io"
	"net"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"holdfast/engine/model"
)

// polled is a connection whose reader has had all its messages early so far.
type polled struct {
	*poller
	from, to net.Conn
}

func newPolled(t *testing.T, most time.Duration, turn *atomic.Bool) *polled {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	defer l.Close()
	p := &polled{}
	p.from, err = net.Dial("tcp", l.Addr().String())
	require.NoError(t, err)
	p.to, err = l.Accept()
	require.NoError(t, err)
	t.Cleanup(func() { _, _ = p.from.Close(), p.to.Close() })
	p.poller = &poller{socket: (&wire{Conn: p.to}).socket(), most: most, turn: turn, record: best}
	return p
}

// wait begins a read of one byte, and tells how it ends.
func (p *polled) wait() <-chan error {
	ended := make(chan error, 1)
	go func() {
		_, err := p.Read(make([]byte, 1))
		ended <- err
	}()
	return ended
}

func (p *polled) send(t *testing.T) {
	_, err := p.from.Write([]byte{1})
	require.NoError(t, err)
}

// TestPollerMissesNothing: a message is taken whether it comes while its reader polls, sleeps, or goes from one to the other.
func TestPollerMissesNothing(t *testing.T) {
	const most = 200 * time.Microsecond
	p := newPolled(t, most, &atomic.Bool{})
	for after := time.Duration(0); after < 10*most; after += time.Microsecond {
		p.record = best
		ended := p.wait()
		for began := time.Now(); time.Since(began) < after; { // timers are too coarse
		}
		p.send(t)
		require.NoError(t, next(t, ended))
		require.False(t, p.turn.Load())
	}
	ended := p.wait()
	require.NoError(t, p.from.Close())
	require.Equal(t, io.EOF, next(t, ended))
	require.NoError(t, p.to.Close())
	require.ErrorIs(t, next(t, p.wait()), net.ErrClosed)
}

// TestOneReaderPolls: however many hosts write to this one, it gives one processor to polling.
func TestOneReaderPolls(t *testing.T) {
	var turn atomic.Bool
	first, second := newPolled(t, time.Hour, &turn), newPolled(t, time.Hour, &turn)
	polls := first.wait()
	require.Eventually(t, turn.Load, 30*time.Second, time.Millisecond)
	for range 100 {
		sleeps := second.wait()
		second.send(t)
		require.NoError(t, next(t, sleeps))
		require.False(t, second.muted)
	}
	require.True(t, turn.Load())
	first.send(t)
	require.NoError(t, next(t, polls))
	require.False(t, turn.Load())
}

// TestPollingHasToPay: a guest that writes now and then, or in pairs, costs the other host no processor.
func TestPollingHasToPay(t *testing.T) {
	for pattern, polls := range map[string]bool{"e": true, "eeeeeeel": true, "el": false, "l": false} { // early and late
		for _, r := range []record{0, best} {
			for range 20 {
				for _, came := range pattern {
					r.note(came == 'e')
				}
			}
			require.Equal(t, polls, r >= worthwhile, pattern)
		}
	}
}

// TestDataArriveWhilePolling: Config.Poll makes the reader of a data connection poll once writes follow each other closely.
func TestDataArriveWhilePolling(t *testing.T) {
	a, b := twoEnds(t)
	b.Poll = 10 * time.Second
	receiver, sender := b.open(t), a.open(t)
	id := uint64(0)
	send := func() {
		id++
		m := write(id, 512)
		sender.SendData(model.LinkA1, &m, nil, false)
		require.Equal(t, id, next(t, b.heard))
	}
	for deadline := time.Now().Add(time.Minute); !receiver.polling.Load(); send() {
		require.True(t, time.Now().Before(deadline), "it never polls")
	}
	send()
	require.NoError(t, sender.Close()) // which ends the polling
}
