package link

import (
	"crypto/ed25519"
	"io"
	"log/slog"
	"net"
	"net/netip"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"holdfast/engine/model"
	"holdfast/xen/testbed/memnet"
)

// inMemory returns members 1 and 2 on a network in memory, and member 2's machine. Polling is on, and must have no effect.
func inMemory(t *testing.T) (a, b *end, machine *memnet.Host) {
	const silence = 3 * time.Second
	network, members := memnet.New(1, silence), map[model.NodeID]Member{}
	one := func(id model.NodeID) *end {
		public, key, err := ed25519.GenerateKey(nil)
		require.NoError(t, err)
		address := netip.AddrFrom4([4]byte{192, 0, 2, byte(id)})
		m := Member{Key: FingerprintOf(public)}
		m.Addresses[model.LinkA1] = netip.AddrPortFrom(address, 9470).String()
		members[id], machine = m, network.NewHost(address)
		e := &end{heard: make(chan uint64, 1024)}
		e.Config = Config{
			Self: id, Key: key, Members: members, Silence: silence, Poll: time.Millisecond, Network: machine.NewStack(),
			Log:     slog.New(slog.DiscardHandler),
			Message: func(_ model.Link, m *model.Message, _ bool) { e.heard <- m.ID },
		}
		return e
	}
	a, b = one(1), one(2)
	return a, b, machine
}

// TestVirtualTime blocks a data connection and a stream in the middle of a write. The clock must go on, so that both time out.
// The bubble fails the test if a goroutine outlives Close.
func TestVirtualTime(t *testing.T) {
	for range 2 { // a bubble must leave nothing behind that the next one uses
		synctest.Test(t, func(t *testing.T) {
			a, b, machine := inMemory(t)
			b.Stream = func(_ model.NodeID, conn net.Conn) {
				defer conn.Close()
				_, _ = io.Copy(io.Discard, conn)
			}
			first, second := a.open(t), b.open(t)
			time.Sleep(time.Second)
			send := func(id uint64) {
				m := write(id, 2<<20)
				first.SendData(model.LinkA1, &m, nil, false)
			}
			talk(t, a, b, first, second, 3)
			send(1)
			require.EqualValues(t, 1, next(t, b.heard))
			stream, err := first.Dial(t.Context(), 2, model.LinkA1)
			require.NoError(t, err)

			machine.SetDown(true)
			send(2)
			send(3)
			_, err = stream.Write(make([]byte, 2<<20))
			require.Error(t, err)
			time.Sleep(time.Hour)
			machine.SetDown(false)
			time.Sleep(time.Minute)
			require.Empty(t, b.heard)
			talk(t, a, b, first, second, 3)
			send(4)
			require.EqualValues(t, 4, next(t, b.heard))
		})
	}
}

func TestCloseEndsStreamsAndDialling(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, b, machine := inMemory(t)
		b.Stream = func(model.NodeID, net.Conn) { <-t.Context().Done() }
		b.open(t)
		n := a.open(t)
		stream, err := n.Dial(t.Context(), 2, model.LinkA1)
		require.NoError(t, err)
		machine.SetDown(true)
		failed := make(chan error)
		go func() {
			_, err := stream.Read(make([]byte, 1))
			failed <- err
		}()
		go func() {
			_, err := n.Ask(t.Context(), 2)
			failed <- err
		}()
		synctest.Wait()
		began := time.Now()
		require.NoError(t, n.Close())
		require.Error(t, <-failed)
		require.Error(t, <-failed)
		require.Zero(t, time.Since(began))
	})
}

// TestOversizedMessageCostsNoOther: the receiver would hang up on it, each time that the engine repeats it.
func TestOversizedMessageCostsNoOther(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, b, _ := inMemory(t)
		b.open(t)
		n := a.open(t)
		time.Sleep(time.Second)
		message := func(id uint64, data, sums int) *model.Message {
			return &model.Message{Kind: model.MsgWrite, From: 1, To: 2, ID: id, Data: make([]byte, data), Sums: make([]byte, sums)}
		}
		n.Send(model.LinkA1, message(1, largest, 0), false)
		n.Send(model.LinkA1, message(2, 512, 0), false)
		require.EqualValues(t, 2, next(t, b.heard))
		n.SendData(model.LinkA1, message(3, largestData+1, 0), nil, false)
		n.SendData(model.LinkA1, message(4, 512, longestFields), nil, false)
		n.SendData(model.LinkA1, message(5, 512, 0), nil, false)
		began := time.Now()
		require.EqualValues(t, 5, next(t, b.heard))
		require.Less(t, time.Since(began), a.Silence/8, "it had to dial again")
	})
}
