package link

import (
	"maps"
	"net"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"holdfast/engine/model"
)

func TestRefusedMemberBacksOff(t *testing.T) {
	for name, refuse := range map[string]func(first, second *Net){
		"departed":    func(_, second *Net) { second.Revoke(1) },
		"unknown key": func(_, second *Net) { second.Know(1, Member{Key: "another"}) },
		"stranger at the member's address": func(first, second *Net) {
			m, _ := first.Known(2)
			m.Key = "another"
			second.Revoke(1)
			first.Know(2, m)
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				a, b, _ := inMemory(t)
				members := maps.Clone(a.Members)
				var attempts atomic.Int32
				a.Stranger = func(model.Link, model.NodeID, string, error) {}
				b.Stranger = a.Stranger
				b.Cable = func(model.Link, net.Conn) error {
					attempts.Add(1)
					return nil
				}
				second, first := b.open(t), a.open(t)
				refuse(first, second)
				time.Sleep(3 * a.Silence)
				attempts.Store(0)
				time.Sleep(10 * a.Silence)
				require.InDelta(t, 10, attempts.Load(), 1, "it is neither pressing nor gone")

				for before := attempts.Load(); attempts.Load() == before; { // until a pause has just begun
					time.Sleep(a.Silence / 100)
				}
				time.Sleep(a.Silence / 100)
				first.Know(2, members[2])
				second.Know(1, members[1])
				time.Sleep(a.Silence / 100)
				second.Send(model.LinkA1, &model.Message{Kind: model.MsgHeartbeat, From: 2, To: 1}, false)
				time.Sleep(a.Silence / 8)
				first.Send(model.LinkA1, &model.Message{Kind: model.MsgAck, From: 1, To: 2, ID: 7}, false)
				time.Sleep(a.Silence / 100)
				require.Len(t, b.heard, 1, "the heartbeat ends the backoff")
			})
		})
	}
}

func TestMemberThatWasDownIsReachedAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, b, _ := inMemory(t)
		first := a.open(t)
		time.Sleep(time.Minute)
		b.open(t)
		time.Sleep(a.Silence/8 + a.Silence/100)
		first.Send(model.LinkA1, &model.Message{Kind: model.MsgAck, From: 1, To: 2, ID: 7}, false)
		require.EqualValues(t, 7, next(t, b.heard))
	})
}

func TestHeartbeatsHavePriorityOverData(t *testing.T) {
	a, b := twoEnds(t)
	b.open(t)
	n := a.open(t)
	n.SendData(model.LinkA1, &model.Message{Kind: model.MsgWrite, From: 1, To: 2, ID: 1, Data: []byte("block")}, nil, false)
	next(t, b.heard)
	for data, want := range map[bool]int{false: interactive, true: 0} {
		n.mu.Lock()
		s := n.senders[route{to: 2, link: model.LinkA1, data: data}]
		n.mu.Unlock()
		require.Eventually(t, func() bool { return s.out.Load() != nil }, time.Minute, time.Millisecond)
		var priority int
		var err error
		require.NoError(t, s.out.Load().wire.socket().Control(func(fd uintptr) {
			priority, err = unix.GetsockoptInt(int(fd), unix.SOL_SOCKET, unix.SO_PRIORITY)
		}))
		require.NoError(t, err)
		require.Equal(t, want, priority)
	}
}
