package link

import (
	"bytes"
	"crypto/ed25519"
	"crypto/tls"
	"log/slog"
	"net"
	"os"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"holdfast/engine/model"
	"holdfast/xen/base/buffer"
	"holdfast/xen/testbed/freeport"
)

// end is a member on loopback.
type end struct {
	Config
	heard    chan uint64    // the numbers of messages
	accepted chan time.Time // when others connected
}

// twoEnds returns members 1 and 2, who know each other.
func twoEnds(t *testing.T) (a, b *end) {
	members := map[model.NodeID]Member{}
	one := func(id model.NodeID) *end {
		public, key, err := ed25519.GenerateKey(nil)
		require.NoError(t, err)
		own := freeport.Address(t)
		m := Member{Key: FingerprintOf(public)}
		m.Addresses[model.LinkA1] = own
		members[id] = m
		e := &end{heard: make(chan uint64, 16), accepted: make(chan time.Time, 1<<16)}
		e.Config = Config{
			Self: id, Key: key, Members: members, Silence: 4 * time.Second, Log: slog.New(slog.DiscardHandler),
			Message:  func(_ model.Link, m *model.Message, _ bool) { e.heard <- m.ID },
			Stranger: func(model.Link, model.NodeID, string, error) {},
			Cable: func(_ model.Link, conn net.Conn) error {
				if conn.LocalAddr().String() == own {
					e.accepted <- time.Now()
				}
				return nil
			},
		}
		return e
	}
	return one(1), one(2)
}

func (e *end) open(t *testing.T) *Net {
	n, err := Open(e.Config)
	require.NoError(t, err)
	t.Cleanup(func() { _ = n.Close() })
	return n
}

func next[T any](t *testing.T, from <-chan T) (value T) {
	t.Helper()
	select {
	case value = <-from:
	case <-time.After(30 * time.Second):
		require.FailNow(t, "nothing came")
	}
	return value
}

// TestEndedConnectionIsMadeAnewUnused: one for data may rest for days. The write that found it ended would be lost, and its guest wait for seconds.
func TestEndedConnectionIsMadeAnewUnused(t *testing.T) {
	a, b := twoEnds(t)
	receiver, sender := b.open(t), a.open(t)
	write := func(id uint64) {
		sender.SendData(model.LinkA1, &model.Message{Kind: model.MsgWrite, From: 1, To: 2, ID: id, Data: []byte("block")}, nil, true)
		require.Equal(t, id, next(t, b.heard))
	}
	both := func() { // that for messages, and that for data
		next(t, b.accepted)
		next(t, b.accepted)
	}
	write(1)
	both()
	require.NoError(t, receiver.Close())
	b.open(t)
	both()
	write(2)
}

// TestWhoHangsUpIsNotPressed: a member that does not know this one's key hangs up after the handshake has ended here.
func TestWhoHangsUpIsNotPressed(t *testing.T) {
	a, b := twoEnds(t)
	b.Members = map[model.NodeID]Member{2: b.Members[2]}
	b.open(t)
	a.open(t)
	first := next(t, b.accepted)
	require.GreaterOrEqual(t, next(t, b.accepted).Sub(first), a.Silence/8)
}

// TestNoPacing: both ends of a connection send at once, also on a host that prefers BBR.
func TestNoPacing(t *testing.T) {
	a, b := twoEnds(t)
	ways := make(chan string, 1<<10)
	a.Cable = func(_ model.Link, conn net.Conn) error {
		socket, err := conn.(syscall.Conn).SyscallConn()
		if err != nil {
			return err
		}
		return socket.Control(func(fd uintptr) {
			way, _ := unix.GetsockoptString(int(fd), unix.IPPROTO_TCP, unix.TCP_CONGESTION)
			ways <- way
		})
	}
	b.open(t)
	a.open(t)
	for range 2 { // its own connection, and the other one's
		require.Contains(t, []string{"cubic", "reno"}, next(t, ways))
	}
}

// kept is a coding that keeps the messages.
type kept struct {
	coding
	all []model.Message
}

func (k *kept) flush() error { return nil }

func (k *kept) put(p packet) error {
	m, err := Decode(p.fields)
	m.Data = bytes.Clone(p.data)
	k.all = append(k.all, *m)
	return err
}

// byHand returns a sender whose queue the test works off with send, and what it sends.
func byHand(t *testing.T, r route) (s *sender, out *kept, send func()) {
	conn, far := net.Pipe()
	t.Cleanup(func() { _ = far.Close() })
	s, out = &sender{n: &Net{}, route: r, queue: make(chan packet, queued)}, &kept{}
	return s, out, func() { require.NoError(t, s.batch(&outlet{coding: out, wire: &wire{Conn: conn}}, <-s.queue)) }
}

// TestQueuedDataStay: a write may still wait for a slow link when it is long done, over another one.
func TestQueuedDataStay(t *testing.T) {
	s, out, send := byHand(t, route{data: true})
	data := []byte("block")
	lease := buffer.NewLease(data)
	s.add(&model.Message{Kind: model.MsgWrite, Data: data}, lease, false)
	lease.Release()
	clear(buffer.Get(len(data)))
	send()
	require.Equal(t, "block", string(out.all[0].Data))
	require.Panics(t, lease.Hold, "it was given back")
}

// TestOnlyOutdatedProgressIsLeftOut: a flush that is done, or a copy that has failed, is told by one message alone.
func TestOnlyOutdatedProgressIsLeftOut(t *testing.T) {
	ack := func(vm model.VMID, session uint64, seq model.Seq) model.Message {
		return model.Message{Kind: model.MsgMirrorAck, VM: vm, Session: session, Seq: seq}
	}
	flushed, failed, other := ack(1, 7, 3), ack(1, 7, 4), ack(1, 7, 9)
	flushed.ID, failed.Flags, other.Kind = 5, model.FlagError, model.MsgCopied
	needed := []model.Message{ack(1, 7, 3), flushed, ack(1, 7, 4), failed, ack(1, 7, 6), ack(1, 7, 5), ack(2, 7, 8), ack(2, 8, 8), other, other, ack(1, 7, 9)}

	s, out, send := byHand(t, route{})
	for _, m := range append([]model.Message{ack(1, 7, 1), ack(1, 7, 2)}, needed...) {
		s.add(&m, nil, false)
	}
	send()
	require.Equal(t, needed, out.all)
	require.Zero(t, s.waiting.Load())
}

// talk has members 1 and 2 answer each other so many times, when both have their connections.
func talk(t *testing.T, a, b *end, first, second *Net, times int) {
	for id := range uint64(times) {
		first.Send(model.LinkA1, &model.Message{Kind: model.MsgBarrier, From: 1, To: 2, ID: id}, true)
		require.Equal(t, id, next(t, b.heard))
		second.Send(model.LinkA1, &model.Message{Kind: model.MsgAck, From: 2, To: 1, ID: id}, true)
		require.Equal(t, id, next(t, a.heard))
	}
}

// wayOf waits until a member's way to another one is as wanted: over the connection which that one has made, or over its own. It returns the way.
func wayOf(t *testing.T, n *Net, to model.NodeID, back bool) (o *outlet) {
	n.mu.Lock()
	s := n.senders[route{to: to, link: model.LinkA1}]
	n.mu.Unlock()
	require.Eventually(t, func() bool {
		o = s.way()
		return o != nil && (o != s.out.Load()) == back
	}, 30*time.Second, time.Millisecond)
	return o
}

// TestAnswersCarryAcknowledgements: each packet wakes a host, and a guest's clients wait for that.
func TestAnswersCarryAcknowledgements(t *testing.T) {
	const times = 200
	a, b := twoEnds(t)
	first, second := a.open(t), b.open(t)
	way := wayOf(t, first, 2, false)
	wayOf(t, second, 1, true)
	talk(t, a, b, first, second, times)
	require.NoError(t, way.wire.socket().Control(func(fd uintptr) {
		info, err := unix.GetsockoptTCPInfo(int(fd), unix.IPPROTO_TCP, unix.TCP_INFO)
		require.NoError(t, err)
		require.GreaterOrEqual(t, int(info.Data_segs_in), times)
		require.Less(t, int(info.Segs_in+info.Segs_out), 3*times)
	}))
}

// TestEitherConnectionMayEnd: a member that cannot use the other one's connection takes its own, and goes back when there is a new one.
func TestEitherConnectionMayEnd(t *testing.T) {
	a, b := twoEnds(t)
	var refuses atomic.Bool
	b.Cable = func(_ model.Link, conn net.Conn) error {
		if refuses.Load() && conn.LocalAddr().String() == b.Members[2].Addresses[model.LinkA1] {
			return unix.ECONNREFUSED
		}
		return nil
	}
	first, second := a.open(t), b.open(t)
	back := wayOf(t, second, 1, true)
	refuses.Store(true)
	require.NoError(t, back.wire.Close())
	wayOf(t, second, 1, false)
	second.Send(model.LinkA1, &model.Message{Kind: model.MsgAck, From: 2, To: 1, ID: 7}, false)
	require.EqualValues(t, 7, next(t, a.heard))
	refuses.Store(false)
	wayOf(t, second, 1, true)
	wayOf(t, first, 2, false)
	talk(t, a, b, first, second, 2)
}

// TestUnnamedMachineIsNotAdmitted: nothing would tell it from a clone.
func TestUnnamedMachineIsNotAdmitted(t *testing.T) {
	a, b := twoEnds(t)
	reached := a.Members[2]
	a.Members = map[model.NodeID]Member{1: a.Members[1], 2: {Key: reached.Key}} // so it does not connect by itself
	b.open(t)
	unnamed, err := certificate(a.Key)
	require.NoError(t, err)
	security := a.open(t).security(2, protocolMessages)
	security.Certificates = []tls.Certificate{unnamed}

	conn, err := tls.Dial("tcp", reached.Addresses[model.LinkA1], security)
	require.NoError(t, err)
	defer conn.Close()
	require.NoError(t, conn.SetDeadline(time.Now().Add(time.Minute)))
	_, err = conn.Read(make([]byte, 1))
	require.Error(t, err)
	require.NotErrorIs(t, err, os.ErrDeadlineExceeded)
}

func TestHeartbeatCarriesTheEarlierIndex(t *testing.T) {
	sent := &model.Message{Kind: model.MsgHeartbeat, SubjectPosition: model.Position{Term: 7, Index: 13}, EarlierIndex: 20}
	received, err := Decode(Encode(nil, sent))
	require.NoError(t, err)
	require.Equal(t, sent, received)
}

func TestCopyCarriesItsRun(t *testing.T) {
	sent := &model.Message{Kind: model.MsgCopy, Count: 5, Run: 256}
	received, err := Decode(Encode(nil, sent))
	require.NoError(t, err)
	require.Equal(t, sent, received)
}

// The receiver reads nothing until all is sent, so a direct write finds the socket full, and the later messages take the queue.
func TestDirectSendsNeitherWaitNorOvertake(t *testing.T) {
	a, b := twoEnds(t)
	arrived := make(chan uint64)
	a.Silence, b.Silence = time.Minute, time.Minute
	b.Message = func(_ model.Link, m *model.Message, _ bool) {
		select {
		case arrived <- m.ID:
		case <-t.Context().Done():
		}
	}
	b.open(t)
	sender := a.open(t)
	for _, messages := range []uint64{1, 1000, 1000} {
		for id := range messages {
			m := write(id, largestDirect/2)
			sender.SendData(model.LinkA1, &m, nil, true)
		}
		for id := range messages {
			require.Equal(t, id, next(t, arrived))
		}
	}
}

func TestResyncsHaveTheirOwnConnection(t *testing.T) {
	a, b := twoEnds(t)
	first := a.open(t)
	b.open(t)
	queueOf := func(m model.Message) (background bool) {
		m.From, m.To = 1, 2
		first.mu.Lock()
		for _, r := range (route{to: 2, link: model.LinkA1}).withData()[1:] {
			if s := first.senders[r]; s != nil {
				s.stop()
				delete(first.senders, r)
			}
		}
		first.mu.Unlock()
		first.SendData(model.LinkA1, &m, nil, false)
		first.mu.Lock()
		defer first.mu.Unlock()
		return first.senders[route{to: 2, link: model.LinkA1, data: true, background: true}] != nil
	}
	require.False(t, queueOf(model.Message{Kind: model.MsgWrite}))
	require.False(t, queueOf(model.Message{Kind: model.MsgReadDone}))
	require.True(t, queueOf(model.Message{Kind: model.MsgReadDone, Flags: model.FlagFull}))
	require.True(t, queueOf(model.Message{Kind: model.MsgCopy}))
}

func TestResyncConnectsTheRouteOfGuestsWrites(t *testing.T) {
	a, b := twoEnds(t)
	n := a.open(t)
	b.open(t)
	n.SendData(model.LinkA1, &model.Message{Kind: model.MsgCopy, From: 1, To: 2}, nil, false)
	n.mu.Lock()
	s := n.senders[route{to: 2, link: model.LinkA1, data: true}]
	n.mu.Unlock()
	require.NotNil(t, s)
	require.Eventually(t, func() bool { return s.out.Load() != nil }, time.Minute, time.Millisecond)
}
