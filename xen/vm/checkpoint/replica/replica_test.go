package replica

import (
	"context"
	"errors"
	"io"
	"math/rand/v2"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"holdfast/engine/model"
	"holdfast/xen/hypervisor/state"
)

// twin is memory that takes what a Receiver gets.
type twin struct {
	mu    sync.Mutex
	pages map[state.Frame][]byte
	whole chan model.Epoch
}

func (w *twin) write(changes *state.Changes) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	for i, f := range changes.Frames {
		if w.pages[f] == nil {
			w.pages[f] = make([]byte, state.PageBytes)
		}
		changes.Apply(i, w.pages[f])
	}
	return nil
}

func newTwin() (*twin, *Receiver) {
	w := &twin{pages: map[state.Frame][]byte{}, whole: make(chan model.Epoch, 100)}
	return w, &Receiver{Twin: 1, Write: w.write, Whole: func(c *Checkpoint, m *model.Message) {
		for _, changes := range c.Changes {
			_ = w.write(changes)
		}
		w.whole <- m.Epoch
	}}
}

// breaking is a connection that breaks after some bytes.
type breaking struct {
	net.Conn
	left int
}

func (b *breaking) Write(p []byte) (int, error) {
	if len(p) < b.left {
		b.left -= len(p)
		return b.Conn.Write(p)
	}
	n, _ := b.Conn.Write(p[:b.left])
	return n, errors.Join(io.ErrClosedPipe, b.Close())
}

// Whatever becomes of connections, the twin gets everything once and in order.
func TestConnectionsThatBreak(t *testing.T) {
	const checkpoints = 40
	w, receiver := newTwin()
	random := rand.New(rand.NewPCG(1, 2))
	var connections, sent atomic.Int32
	breaks := rand.New(rand.NewPCG(3, 4)) // the Sender's own goroutine draws from it
	var serving sync.Mutex                // one connection at a time, as in the daemon
	dial := func(context.Context) (net.Conn, error) {
		connections.Add(1)
		here, there := net.Pipe()
		go func() {
			serving.Lock()
			defer serving.Unlock()
			if _, err := ReadHello(there); err == nil {
				_ = receiver.Serve(there) // it ends with the connection
			}
			_ = there.Close()
		}()
		return &breaking{here, 100 + breaks.IntN(3<<20)}, nil
	}
	s := NewSender(t.Context(), Hello{VM: 1, Session: 7}, dial, func(model.Epoch) {}, func() { sent.Add(1) })
	defer s.Close()

	memory := map[state.Frame][]byte{}
	change := func(f state.Frame) []byte {
		if memory[f] == nil {
			memory[f] = make([]byte, state.PageBytes)
		}
		for range 1 + random.IntN(600) {
			memory[f][random.IntN(state.PageBytes)] = byte(random.Uint32())
		}
		return memory[f]
	}
	var pages state.Pages
	for f := range state.Frame(2000) {
		pages.Add(f, change(f))
	}
	require.NoError(t, s.Copy(&pages))
	for epoch := model.Epoch(1); epoch <= checkpoints; epoch++ {
		pages.Reset()
		for range 30 {
			f := state.Frame(random.IntN(2000))
			pages.Add(f, change(f))
		}
		s.Checkpoint(epoch, &pages, &state.Machine{Context: []byte{byte(epoch)}})
		s.Message(&model.Message{Kind: model.MsgCheckpoint, VM: 1, Session: 7, Epoch: epoch})
		select {
		case got := <-w.whole:
			require.Equal(t, epoch, got)
		case <-time.After(time.Minute):
			t.Fatal("a checkpoint does not arrive")
		}
		w.mu.Lock()
		require.Equal(t, memory, w.pages)
		w.mu.Unlock()
	}
	require.Greater(t, connections.Load(), int32(3))
	// The receiver can have the last one before the sender has reported it.
	require.Eventually(t, func() bool { return sent.Load() >= checkpoints }, time.Minute, time.Millisecond, "some left twice")
}

// A receiver that begins a new life has nothing of what it confirmed: the copy cannot go on.
func TestReceiverThatForgot(t *testing.T) {
	connections := make(chan net.Conn, 100)
	dial := func(context.Context) (net.Conn, error) {
		here, there := net.Pipe()
		connections <- there
		_, receiver := newTwin()
		go func() {
			if _, err := ReadHello(there); err == nil {
				_ = receiver.Serve(there) // it ends with the connection
			}
		}()
		return here, nil
	}
	confirmed := make(chan struct{})
	var once sync.Once
	s := NewSender(t.Context(), Hello{VM: 1, Session: 7}, dial, func(model.Epoch) { once.Do(func() { close(confirmed) }) }, func() {})
	defer s.Close()
	var pages state.Pages
	pages.Add(1, make([]byte, state.PageBytes))
	require.NoError(t, s.Copy(&pages))
	<-confirmed
	require.NoError(t, (<-connections).Close())
	require.Eventually(t, func() bool { return errors.Is(s.Copy(&pages), ErrForgotten) }, time.Minute, time.Millisecond)
}

func TestDamagedParts(t *testing.T) {
	for name, part := range map[string][]byte{
		"too large": {0xff, 0xff, 0xff, 0xff, 1}, "empty": {0, 0, 0, 0, 1}, "of a later version": {1, 0, 0, 0, 99}, "no pages": {2, 0, 0, 0, 1, 7},
	} {
		t.Run(name, func(t *testing.T) {
			_, receiver := newTwin()
			here, there := net.Pipe()
			go func() {
				_, _ = io.CopyN(io.Discard, here, 24)
				_, _ = here.Write(part)
				_, _ = io.Copy(io.Discard, here)
			}()
			require.Error(t, receiver.Serve(there))
			require.NoError(t, here.Close())
		})
	}
}

// The sender's own goroutine may see the cancellation before anything has woken those who wait.
func TestCancellationWakesAllWaiters(t *testing.T) {
	unreachable := func(ctx context.Context) (net.Conn, error) {
		<-ctx.Done()
		return nil, ctx.Err()
	}
	synctest.Test(t, func(t *testing.T) {
		for range 200 {
			s := NewSender(t.Context(), Hello{}, unreachable, func(model.Epoch) {}, func() {})
			for range 500 { // a context cancels its children in any order, so these make the moment last
				context.AfterFunc(s.ctx, func() {})
			}
			result := make(chan error)
			go func() {
				_, err := s.Twin()
				result <- err
			}()
			synctest.Wait()
			s.Close()
			require.ErrorIs(t, <-result, ErrClosed)
		}
	})
}
