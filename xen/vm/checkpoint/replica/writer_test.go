package replica

import (
	"bytes"
	"context"
	"encoding/binary"
	"io"
	"math/rand/v2"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/klauspost/compress/s2"
	"github.com/stretchr/testify/require"

	"holdfast/engine/model"
	"holdfast/xen/hypervisor/state"
	"holdfast/xen/vm/checkpoint/budget"
)

// testLink connects a Sender with a Receiver in virtual time, and counts what the Sender writes.
type testLink struct {
	perByte       time.Duration
	breakAfter    int  // bytes of each connection; 0: never
	ask, answer   bool // the sender and the receiver know compression
	writes, bytes atomic.Int64
}

type testConn struct {
	net.Conn
	link *testLink
}

func (c testConn) Write(b []byte) (int, error) {
	time.Sleep(time.Duration(len(b)) * c.link.perByte)
	c.link.writes.Add(1)
	c.link.bytes.Add(int64(len(b)))
	return c.Conn.Write(b)
}

func (l *testLink) connect(t *testing.T) (*Sender, *twin) {
	w, r := newTwin()
	apply := r.Whole
	r.Whole = func(c *Checkpoint, m *model.Message) {
		apply(c, m)
		c.Release()
	}
	var served sync.WaitGroup
	dial := func(context.Context) (net.Conn, error) {
		served.Wait()
		here, there := net.Pipe()
		served.Go(func() {
			defer there.Close()
			if hello, err := ReadHello(there); err == nil {
				r.Compress = hello.Compress && l.answer
				_ = r.Serve(there) // it ends with the connection
			}
		})
		if l.breakAfter > 0 {
			here = &breaking{here, l.breakAfter}
		}
		return testConn{here, l}, nil
	}
	s := NewSender(t.Context(), Hello{VM: 1, Session: 7, Compress: l.ask}, dial, func(model.Epoch) {}, func() {})
	t.Cleanup(s.Close)
	_, err := s.Twin()
	require.NoError(t, err)
	return s, w
}

// noisyPages returns n pages, each of which begins with so many random bytes.
func noisyPages(n, noise int, seed byte) *state.Pages {
	var pages state.Pages
	random, page := rand.NewChaCha8([32]byte{seed}), bytes.Repeat([]byte{seed}, state.PageBytes)
	for f := range state.Frame(n) {
		_, _ = random.Read(page[:noise])
		pages.Add(f, page)
	}
	return &pages
}

func (w *twin) requireEqual(t *testing.T, pages *state.Pages) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for i, f := range pages.Frames {
		require.True(t, bytes.Equal(pages.Page(i), w.pages[f]), "frame %d", f)
	}
}

func TestCompressionOnlyWhereItPays(t *testing.T) {
	const slow, fast, n = 8 * time.Nanosecond, time.Nanosecond, 8 * state.PartPages // 1 and 8 Gbit/s
	for name, c := range map[string]struct {
		link       *testLink
		noise      int
		compressed bool
	}{
		"slow link":        {&testLink{perByte: slow, ask: true, answer: true}, 500, true},
		"link that breaks": {&testLink{perByte: slow, ask: true, answer: true, breakAfter: 1500 << 10}, 500, false},
		"fast link":        {&testLink{perByte: fast, ask: true, answer: true}, 500, false},
		"random memory":    {&testLink{perByte: slow, ask: true, answer: true}, state.PageBytes, false},
		"earlier receiver": {&testLink{perByte: slow, ask: true}, 500, false},
		"earlier sender":   {&testLink{perByte: slow, answer: true}, 500, false},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s, w := c.link.connect(t)
				arrives := func(pages *state.Pages) {
					require.NoError(t, s.Flush())
					w.requireEqual(t, pages)
					switch sent := c.link.bytes.Swap(0); {
					case c.compressed:
						require.Less(t, sent, int64(n*state.PageBytes/2))
					case c.link.breakAfter == 0:
						require.InEpsilon(t, n*state.PageBytes, sent, 0.01)
					}
				}
				first, second := noisyPages(n, c.noise, 1), noisyPages(n, c.noise, 2)
				require.NoError(t, s.Copy(first))
				arrives(first)
				s.Checkpoint(1, second, &state.Machine{})
				s.Message(&model.Message{Kind: model.MsgCheckpoint, VM: 1, Session: 7, Epoch: 1})
				arrives(second)
			})
		})
	}
}

func TestCompressionBacksOff(t *testing.T) {
	const size = 1 << 20
	for name, c := range map[string]struct {
		after int
		took  time.Duration
	}{"incompressible": {size, time.Microsecond}, "slow processor": {size / 2, 3 * time.Millisecond}} {
		var p compressionPolicy
		p.wrote(size, 8*time.Millisecond)
		require.False(t, p.wants(0), "nothing waits")
		attempts := 0
		for range 1000 {
			if p.wants(size) {
				attempts++
				p.compressed(size, c.after, c.took)
			}
		}
		require.InDelta(t, 20, attempts, 5, name)
	}
}

func TestSmallCheckpointLeavesInOneWrite(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		link, pages := &testLink{}, noisyPages(10, 100, 1)
		s, w := link.connect(t)
		link.writes.Store(0)
		s.Cork()
		s.Checkpoint(1, pages, &state.Machine{Context: []byte{1}})
		synctest.Wait()
		s.Message(&model.Message{Kind: model.MsgCheckpoint, VM: 1, Session: 7, Epoch: 1})
		<-w.whole
		w.requireEqual(t, pages)
		require.EqualValues(t, 1, link.writes.Load())

		s.Cork()
		s.Checkpoint(2, pages, &state.Machine{})
		require.NoError(t, s.Flush(), "it does not wait for a message")
	})
}

// A sender that knows limits but no compression would take the offer for a huge limit.
func TestOnlySenderThatAsksIsOfferedCompression(t *testing.T) {
	for _, ask := range []bool{false, true} {
		sent := Hello{VM: 1, Session: 7, Copy: 9, Compress: ask}
		hello := decodeHello(sent.encode())
		require.Equal(t, sent, hello)
		r := &Receiver{Compress: hello.Compress}
		require.Equal(t, ask, r.limitWord()&compressBit != 0)
	}
}

// replayConn is a connection whose other end has sent all that it will.
type replayConn struct {
	net.Conn
	in io.Reader
}

func (c replayConn) Read(b []byte) (int, error)  { return c.in.Read(b) }
func (c replayConn) Write(b []byte) (int, error) { return len(b), nil }

// compressedPart returns a part that claims a body of size bytes, and has one block.
func compressedPart(kind partKind, size int, block []byte) []byte {
	b := append(binary.LittleEndian.AppendUint32(nil, uint32(size+1)), byte(kind|compressedKind))
	return append(binary.LittleEndian.AppendUint32(b, uint32(len(block))), block...)
}

func TestDamagedCompressedParts(t *testing.T) {
	empty := encodeS2(nil, make([]byte, 4)) // a part without pages
	serve := func(agreed bool, part []byte) error {
		_, r := newTwin()
		r.Compress = agreed
		return r.Serve(replayConn{in: bytes.NewReader(part)})
	}
	require.ErrorIs(t, serve(true, compressedPart(partPages, 4, empty)), io.EOF)
	require.ErrorIs(t, serve(false, compressedPart(partPages, 4, empty)), ErrPart)
	for name, part := range map[string][]byte{
		"not pages":       compressedPart(partMachine, 4, empty),
		"large part":      compressedPart(partPages, state.MostBytes+1, empty),
		"large block":     compressedPart(partPages, 4, make([]byte, maxBlockBytes+1)),
		"expands too far": compressedPart(partPages, 4, binary.AppendUvarint(nil, 1<<31)),
		"too short":       compressedPart(partPages, 5, empty),
		"corrupt":         compressedPart(partPages, 4, []byte{4, 0xff}),
	} {
		require.ErrorIs(t, serve(true, part), ErrPart, name)
	}
}

// Whatever a sender writes, the Receiver does not panic, and gives all memory back.
func FuzzReceiver(f *testing.F) {
	body, _ := new(state.Encoder).Encode(nil, noisyPages(2, 20, 1), 0)
	f.Add(compressedPart(partCopy, len(body), encodeS2(nil, body)))
	f.Add(compressedPart(partPages, len(body), encodeS2(nil, body)))
	f.Add([]byte{5, 0, 0, 0, byte(partPages), 0, 0, 0, 0, 3, 0, 0, 0, byte(partMachine), 0, 0})
	f.Fuzz(func(t *testing.T, stream []byte) {
		host := budget.New(4 << 20)
		account := host.Account()
		r := &Receiver{
			Twin: 1, Memory: &account, Compress: true,
			Write: func(*state.Changes) error { return nil },
			Whole: func(c *Checkpoint, _ *model.Message) { c.Release() },
		}
		require.Error(t, r.Serve(replayConn{in: bytes.NewReader(stream)}))
		r.Close()
		_, used, _ := host.Usage()
		require.Zero(t, used)
	})
}

func FuzzBlocks(f *testing.F) {
	f.Add([]byte("page page page page page page page page page page"), uint16(2000))
	f.Add(noisyPages(1, state.PageBytes, 1).Page(0), uint16(1))
	f.Fuzz(func(t *testing.T, pattern []byte, times uint16) {
		body := bytes.Repeat(pattern, min(int(times), state.MostBytes/max(len(pattern), 1)))
		var packed []byte
		for at := 0; at < len(body); at += blockBytes {
			packed = appendBlock(packed, body[at:min(at+blockBytes, len(body))])
		}
		got := make([]byte, len(body))
		require.NoError(t, readBlocks(bytes.NewReader(packed), got))
		require.True(t, bytes.Equal(body, got))
		require.LessOrEqual(t, s2.MaxEncodedLen(blockBytes), maxBlockBytes)
	})
}
