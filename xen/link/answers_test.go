package link

import (
	"bytes"
	"io"
	"log/slog"
	"net"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"holdfast/engine/model"
)

// progress returns member 2's word that it has done the writes up to one.
func progress(seq uint64) *model.Message {
	return &model.Message{Kind: model.MsgMirrorAck, From: 2, To: 1, Session: 1, Seq: model.Seq(seq)}
}

// TestAcknowledgementsComeBackWithData: a mirrored write costs two packets, because each carries TCP's acknowledgement of the other.
func TestAcknowledgementsComeBackWithData(t *testing.T) {
	const times = 200
	a, b := twoEnds(t)
	a.Message = func(_ model.Link, m *model.Message, _ bool) { a.heard <- uint64(m.Seq) }
	first, second := a.open(t), b.open(t)
	wayOf(t, second, 1, true)
	for id := range uint64(times) {
		m := write(id, 4096)
		first.SendData(model.LinkA1, &m, nil, true)
		require.Equal(t, id, next(t, b.heard))
		second.Send(model.LinkA1, progress(id), true)
		require.Equal(t, id, next(t, a.heard))
	}
	first.mu.Lock()
	s := first.senders[route{2, model.LinkA1, true}]
	first.mu.Unlock()
	s.mu.Lock()
	defer s.mu.Unlock()
	require.NoError(t, s.out.socket.Control(func(fd uintptr) {
		info, err := unix.GetsockoptTCPInfo(int(fd), unix.IPPROTO_TCP, unix.TCP_INFO)
		require.NoError(t, err)
		require.GreaterOrEqual(t, int(info.Data_segs_in), times)
		require.Less(t, int(info.Segs_in+info.Segs_out), 5*times/2)
	}))
}

// TestOlderMemberIsAcknowledgedWithMessages: it takes whatever comes back with its data for a farewell.
func TestOlderMemberIsAcknowledgedWithMessages(t *testing.T) {
	a, b := twoEnds(t)
	first, second := a.open(t), b.open(t)
	wayOf(t, second, 1, true)
	c, m := connected(t, first, protocolSealed), write(7, 512)
	require.NoError(t, c.put(packet{fields: encodeFields(nil, &m), data: m.Data}))
	require.NoError(t, c.flush())
	require.EqualValues(t, 7, next(t, b.heard))
	second.Send(model.LinkA1, progress(1), true)
	next(t, a.heard)
}

// answered is member 1's end of a connection for data, whose answers have come early so far.
type answered struct {
	*answers
	far   net.Conn
	heard chan model.Seq
	tape  bytes.Buffer
	out   *sealed
}

func newAnswered(t *testing.T, poll time.Duration) *answered {
	p := newPolled(t, 0, nil)
	a := &answered{far: p.from, heard: make(chan model.Seq, 16)}
	n := &Net{cfg: Config{
		Self: 1, Poll: poll, Log: slog.New(slog.DiscardHandler),
		Message: func(_ model.Link, m *model.Message, _ bool) { a.heard <- m.Seq },
	}}
	in := onTape(nil, "secret")
	in.wire = &wire{Conn: p.to}
	a.answers, a.out = n.newAnswers(route{to: 2}, sealedWays{in: in}), onTape(&a.tape, "secret")
	a.record = best
	return a
}

// next returns the next answer, as it goes over the wire.
func (a *answered) next(t *testing.T, seq uint64) []byte {
	require.NoError(t, a.out.put(packet{fields: encodeFields(nil, progress(seq))}))
	return bytes.Clone(a.tape.Next(a.tape.Len()))
}

func (a *answered) send(t *testing.T, parts ...[]byte) {
	_, err := a.far.Write(slices.Concat(parts...))
	require.NoError(t, err)
}

// await has somebody wait for an answer, and tells when he has stopped.
func (a *answered) await(done func() bool) <-chan struct{} {
	stopped := make(chan struct{})
	a.from.n.awaited.Store(a.answers)
	go func() {
		defer close(stopped)
		a.from.n.Await(done)
	}()
	return stopped
}

func (a *answered) any() bool { return len(a.heard) > 0 }

// TestWhoWaitsLeavesNoAnswerBehind: what he has read wakes the sleeping reader no more.
func TestWhoWaitsLeavesNoAnswerBehind(t *testing.T) {
	a := newAnswered(t, time.Hour)
	first, second, third := a.next(t, 1), a.next(t, 2), a.next(t, 3)
	a.send(t, first, second, third[:11])
	next(t, a.await(a.any))
	require.Len(t, a.heard, 2)
	go a.read()
	a.send(t, third[11:])
	require.Equal(t, []model.Seq{1, 2, 3}, []model.Seq{next(t, a.heard), next(t, a.heard), next(t, a.heard)})
}

// TestEachAnswerIsTakenOnce: that is so wherever it is cut, and whether its parts come before, while or after somebody polls.
func TestEachAnswerIsTakenOnce(t *testing.T) {
	const most = 200 * time.Microsecond
	a := newAnswered(t, most)
	go a.read()
	for seq := range uint64(1000) {
		a.mu.Lock()
		a.record = best
		a.mu.Unlock()
		whole, stopped := a.next(t, seq), a.await(a.any)
		cut := int(seq) % len(whole)
		a.send(t, whole[:cut])
		for began := time.Now(); time.Since(began) < 2*most*time.Duration(seq)/1000; { // timers are too coarse
		}
		a.send(t, whole[cut:])
		next(t, stopped)
		require.EqualValues(t, seq, next(t, a.heard))
		require.False(t, a.from.n.polling.Load())
	}
	require.Empty(t, a.heard)
}

// TestDamagedAnswerEndsTheConnection: whoever finds it, nothing behind it is taken, and the sender connects anew.
func TestDamagedAnswerEndsTheConnection(t *testing.T) {
	a := newAnswered(t, time.Hour)
	damaged := a.next(t, 1)
	damaged[len(damaged)-1] ^= 1
	a.send(t, damaged, a.next(t, 2))
	next(t, a.await(a.any))
	a.read()
	require.Empty(t, a.heard)
	_, err := a.far.Read(make([]byte, 1))
	require.Equal(t, io.EOF, err)
}

// TestNobodyPollsForLateAnswers: a slow or distant host costs this one no processor, until its answers come early again.
func TestNobodyPollsForLateAnswers(t *testing.T) {
	a := newAnswered(t, time.Millisecond)
	for range best {
		next(t, a.await(a.any))
	}
	a.from.n.cfg.Poll = time.Hour
	go a.read()
	for seq := range uint64(worthwhile) {
		next(t, a.await(a.any))
		a.send(t, a.next(t, seq))
		next(t, a.heard)
	}
	stopped := a.await(a.any)
	require.Eventually(t, a.from.n.polling.Load, 30*time.Second, time.Millisecond)
	a.send(t, a.next(t, worthwhile))
	next(t, stopped)
}
