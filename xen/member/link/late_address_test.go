package link

import (
	"context"
	"net"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"holdfast/engine/model"
	"holdfast/xen/testbed/netns"
)

// lateNetwork lacks its address at first.
type lateNetwork struct {
	Network
	present atomic.Bool
}

func (n *lateNetwork) Listen(ctx context.Context, address string) (net.Listener, error) {
	if !n.present.Load() {
		return nil, unix.EADDRNOTAVAIL
	}
	return n.Network.Listen(ctx, address)
}

func TestLinkIsTakenWhenItsAddressAppears(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, b, _ := inMemory(t)
		late := &lateNetwork{Network: b.Network}
		b.Network, b.Stream = late, func(_ model.NodeID, conn net.Conn) { _ = conn.Close() }
		first := a.open(t)
		b.open(t)
		time.Sleep(time.Minute)
		_, err := first.Dial(t.Context(), 2, model.LinkA1)
		require.Error(t, err)
		late.present.Store(true)
		time.Sleep(2 * time.Second)
		stream, err := first.Dial(t.Context(), 2, model.LinkA1)
		require.NoError(t, err)
		_ = stream.Close()
	})
}

func TestKernelReportsAMissingAddress(t *testing.T) {
	netns.Need(t)
	enter := netns.Host(t, "hf-late")
	netns.Sh(t, "ip -n hf-late link set lo up")
	var err error
	enter(func() { _, err = tcp{}.Listen(t.Context(), "192.0.2.1:9470") })
	require.ErrorIs(t, err, unix.EADDRNOTAVAIL)
}
