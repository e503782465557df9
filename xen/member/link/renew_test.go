package link

import (
	"io"
	"net"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"holdfast/engine/model"
)

const smallLimit = 256 << 10

// Only member 1 has the small limit, so member 2 does no more than one of release efa71654.
func TestRenewalLosesNoMessage(t *testing.T) {
	all := accepted
	accepted = slices.DeleteFunc(slices.Clone(all), func(p string) bool { return p == protocolSealed })
	defer func() { accepted = all }()
	for _, kind := range []string{"data", "messages", "replies"} {
		t.Run(kind, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				const messages = 800
				a, b, _ := inMemory(t)
				var connections atomic.Int32
				a.RenewAfter = smallLimit
				a.Cable = func(model.Link, net.Conn) error { connections.Add(1); return nil }
				first, second := a.open(t), b.open(t)
				time.Sleep(time.Second)
				connections.Store(0)
				heard := b.heard
				for id := range uint64(messages) {
					switch m := write(id, 4096); kind {
					case "data":
						first.SendData(model.LinkA1, &m, nil, id%2 == 0)
					case "messages":
						first.Send(model.LinkA1, &m, id%2 == 0)
					case "replies": // they take the connection that member 1 has dialled
						m.From, m.To, heard = 2, 1, a.heard
						second.Send(model.LinkA1, &m, id%2 == 0)
					}
					time.Sleep(17 * time.Millisecond)
				}
				for id := range uint64(messages) {
					require.Equal(t, id, next(t, heard))
				}
				require.GreaterOrEqual(t, int(connections.Load()), messages*4096/(2*smallLimit))
			})
		})
	}
}

func TestWornConnectionEndsWithoutASuccessor(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, b, _ := inMemory(t)
		var refuses atomic.Bool
		a.RenewAfter = smallLimit
		a.Cable = func(model.Link, net.Conn) error {
			if refuses.Load() {
				return unix.ECONNREFUSED
			}
			return nil
		}
		b.open(t)
		n := a.open(t)
		time.Sleep(time.Second)
		refuses.Store(true)
		for id := range uint64(200) {
			m := write(id, 4096)
			n.Send(model.LinkA1, &m, false)
			time.Sleep(100 * time.Millisecond)
		}
		require.Greater(t, len(b.heard)*4096, smallLimit*5/4, "it stays in use at first")
		require.Less(t, len(b.heard)*4096, 2*smallLimit)
	})
}

func TestListenerEndsAConnectionThatIsNotRenewed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const messages = 800
		a, b, _ := inMemory(t)
		var connections atomic.Int32
		b.RenewAfter = smallLimit
		a.Cable = func(model.Link, net.Conn) error { connections.Add(1); return nil }
		b.open(t)
		n := a.open(t)
		time.Sleep(time.Second)
		connections.Store(0)
		for id := range uint64(messages) {
			m := write(id, 4096)
			n.SendData(model.LinkA1, &m, nil, false)
			time.Sleep(17 * time.Millisecond)
		}
		require.GreaterOrEqual(t, int(connections.Load()), len(b.heard)*4096/(2*smallLimit))
		require.Greater(t, len(b.heard), messages/2)
	})
}

func TestWornRecoveryStreamBreaks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, b, _ := inMemory(t)
		a.RenewAfter = smallLimit
		b.Recovery = func(_ model.Link, _ model.NodeID, conn net.Conn) {
			defer conn.Close()
			_, _ = io.Copy(io.Discard, conn)
		}
		b.open(t)
		conn, err := a.open(t).DialRecovery(t.Context(), 2, model.LinkA1)
		require.NoError(t, err)
		defer conn.Close()
		_, err = conn.Write(make([]byte, smallLimit/2))
		require.NoError(t, err)
		_, err = conn.Write(make([]byte, smallLimit))
		require.Error(t, err)
	})
}
