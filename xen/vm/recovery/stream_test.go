package recovery

import (
	"bytes"
	"context"
	"encoding/binary"
	"io"
	"log/slog"
	"net"
	"net/netip"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"holdfast/engine/model"
	"holdfast/sim"
	"holdfast/xen/disk/sums"
	"holdfast/xen/member/link"
	"holdfast/xen/testbed/memnet"
)

// stream is a Sender and a receiver, 100 ms apart in virtual time.
type stream struct {
	*Sender
	t         *testing.T
	meter     Meter
	network   *memnet.Network
	delivered chan *model.Message
	seq       model.Seq
}

var near, far = netip.MustParseAddr("10.0.0.1"), netip.MustParseAddr("10.0.0.2")

// newStream starts one. Its recovery copy has the same data in every extent.
func newStream(t *testing.T, extent []byte) *stream {
	s := &stream{t: t, network: memnet.New(1, 3*time.Second), delivered: make(chan *model.Message, 1024)}
	here, there := s.network.NewHost(near).NewStack(), s.network.NewHost(far).NewStack()
	s.change(func(w *sim.Wire) { w.Delay = 50 * time.Millisecond })
	l, err := there.Listen(t.Context(), "10.0.0.2:1")
	require.NoError(t, err)
	target := Target{
		From: 1, To: 2, VM: 3, ExtentSectors: testExtent / sector, Admit: func() error { return nil },
		Extent: func(uint32) []byte { return extent }, Deliver: func(m *model.Message) { s.delivered <- m },
	}
	var group sync.WaitGroup
	group.Go(func() {
		for conn, err := l.Accept(); err == nil; conn, err = l.Accept() {
			group.Go(func() {
				if vm, err := ReadHello(conn); err == nil && assert.Equal(t, target.VM, vm) {
					_ = Receive(conn, target)
				}
			})
		}
	})
	s.Sender = NewSender(t.Context(), SenderConfig{
		VM: 3, Patience: 3 * time.Second, Meter: &s.meter, Log: slog.New(slog.DiscardHandler),
		Dial: func(ctx context.Context, _ model.NodeID, _ model.Link) (net.Conn, error) {
			return here.Dial(ctx, "10.0.0.1:1", "10.0.0.2:1")
		},
	})
	t.Cleanup(func() {
		here.Drop()
		there.Drop()
		group.Wait()
	})
	return s
}

func (s *stream) change(f func(*sim.Wire)) {
	s.network.Change(near, far, f)
	s.network.Change(far, near, f)
}

func (s *stream) add(kind model.MessageKind, data []byte) *model.Message {
	s.seq++
	m := &model.Message{Kind: kind, From: 1, To: 2, VM: 3, Seq: s.seq, ID: uint64(s.seq), IO: model.IO{Count: uint32(len(data) / sector)}}
	s.Keep(m.ID, sums.Data{Bytes: data})
	s.Send(model.LinkManagement, m)
	return m
}

// expect waits for the next entry, and checks its data.
func (s *stream) expect(want []byte) {
	s.t.Helper()
	got := make([]byte, len(want))
	if m := <-s.delivered; !isZeros(m.Data) {
		var err error
		got, err = new(decoder).decode(m.Data, len(want))
		require.NoError(s.t, err)
	}
	require.True(s.t, bytes.Equal(want, got))
}

func TestWhatEntriesCostOnTheWire(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		present := noise(1, testExtent)
		s := newStream(t, present)
		for _, c := range []struct {
			name string
			kind model.MessageKind
			data []byte
			most uint64
		}{
			{"zeros", model.MsgShipExtent, make([]byte, testExtent), 40},
			{"an extent that the copy has", model.MsgShipExtent, present, 80},
			{"another extent", model.MsgShipExtent, noise(2, testExtent), testExtent + 120},
			{"text", model.MsgShipWrite, bytes.Repeat([]byte("text"), 1024), 100},
		} {
			before := s.meter.Wire.Load()
			s.add(c.kind, c.data)
			s.expect(c.data)
			assert.LessOrEqual(t, s.meter.Wire.Load()-before, c.most, c.name)
		}
	})
}

func TestEntriesAreSentInBatches(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, data := newStream(t, nil), noise(1, sector)
		send := func() (sent uint64) {
			before := s.meter.Wire.Load()
			s.add(model.MsgShipWrite, data)
			synctest.Wait()
			return s.meter.Wire.Load() - before
		}
		send()
		time.Sleep(time.Second)
		size := send()
		require.NotZero(t, size, "an entry after a pause does not wait")
		assert.Zero(t, send()+send(), "those that follow it do")
		before := s.meter.Wire.Load()
		time.Sleep(batchTime)
		synctest.Wait()
		assert.Equal(t, 2*size, s.meter.Wire.Load()-before)
	})
}

func TestBandwidthLimit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, data, began := newStream(t, nil), noise(1, 100<<10), time.Now()
		s.meter.Limit.Store(100 << 10)
		for range 10 {
			s.add(model.MsgShipWrite, data)
		}
		for range 10 {
			s.expect(data)
		}
		assert.InDelta(t, 10, time.Since(began).Seconds(), 0.5)
	})
}

func TestStreamResumesAfterABreak(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const entries = 20
		s := newStream(t, nil)
		s.change(func(w *sim.Wire) { w.Bandwidth = 64 })
		var messages []*model.Message
		for i := range entries {
			messages = append(messages, s.add(model.MsgShipWrite, noise(byte(i), 32<<10)))
		}
		time.Sleep(5 * time.Second)
		s.change(func(w *sim.Wire) { w.Cut = true })
		for range 60 {
			time.Sleep(time.Second)
			s.Send(model.LinkManagement, messages[entries-1]) // as the engine repeats it
		}
		s.Drop(messages[entries-2].ID)
		s.change(func(w *sim.Wire) { w.Cut = false })
		time.Sleep(time.Minute)

		times := map[model.Seq]int{}
		for len(s.delivered) > 0 {
			times[(<-s.delivered).Seq]++
		}
		assert.Len(t, times, entries-1)
		assert.Zero(t, times[entries-1], "it was dropped")
		assert.Equal(t, 1, times[entries], "repetitions are not queued")
		assert.Less(t, s.meter.Wire.Load(), uint64((entries+2)*32<<10))

		s.Send(model.LinkManagement, messages[0]) // the other engine has ignored it
		s.expect(noise(0, 32<<10))
	})
}

// A link with a queue that never drops is the worst for heartbeats. The window fills the link, and keeps that queue short.
func TestWindowKeepsTheQueueShort(t *testing.T) {
	const trip, duration = 100 * time.Millisecond, time.Minute
	for _, bytesPerSecond := range []int{64 << 10, 1 << 20, 50 << 20} {
		w, now := newWindow(), time.Unix(0, 0)
		free, longest := now, time.Duration(0)
		var receipts []time.Time
		for end := now.Add(duration); now.Before(end); now, receipts = receipts[0], receipts[1:] {
			if w.sent > 0 {
				w.acknowledge(chunkBytes, now)
			}
			for w.fits(chunkBytes) {
				if w.send(chunkBytes, now); free.Before(now) {
					free = now
				}
				free = free.Add(chunkBytes * time.Second / time.Duration(bytesPerSecond))
				longest, receipts = max(longest, free.Sub(now)), append(receipts, free.Add(trip))
			}
		}
		assert.Less(t, longest, time.Second, "%d B/s", bytesPerSecond)
		assert.Greater(t, float64(w.received)/duration.Seconds(), 0.85*float64(bytesPerSecond), "%d B/s", bytesPerSecond)
	}
}

func FuzzReceive(f *testing.F) {
	for _, m := range []model.Message{
		{Kind: model.MsgShipWrite, From: 1, To: 2, Data: []byte{encodingZeros}},
		{Kind: model.MsgShipExtent, From: 1, To: 2, Data: []byte{encodingDigest}},
		{Kind: model.MsgShipWrite, From: 3, To: 2, Data: []byte{encodingZeros}},
		{Kind: model.MsgHeartbeat, From: 1, To: 2, Data: []byte{encodingZeros}},
	} {
		frame := link.Encode(nil, &m)
		f.Add(append(binary.LittleEndian.AppendUint32(nil, uint32(len(frame))), frame...))
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		conn := struct {
			io.Reader
			io.Writer
		}{bytes.NewReader(b), io.Discard}
		require.Error(t, Receive(conn, Target{
			From: 1, To: 2, Admit: func() error { return nil }, Extent: func(uint32) []byte { return nil },
			Deliver: func(m *model.Message) { require.True(t, IsEntry(m.Kind) && m.From == 1) },
		}))
	})
}
