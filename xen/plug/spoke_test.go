package plug

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"holdfast/xen/spaces"
)

// TestBell: it rings for what the guest sends, once however much that is, and also when its card was down meanwhile.
func TestBell(t *testing.T) {
	spaces.Need(t)
	host := spaces.Host(t, "hf-bell")
	spaces.Sh(t, `
ip -n hf-bell link add vif7.0 type veth peer name guest
for end in vif7.0 guest; do ip -n hf-bell link set $end addrgenmode none; ip -n hf-bell link set $end up; done`)
	host(func() {
		link := func(name string) netlink.Link {
			l, err := netlink.LinkByName(name)
			require.NoError(t, err)
			return l
		}
		s, err := unix.Socket(unix.AF_PACKET, unix.SOCK_RAW, 0)
		require.NoError(t, err)
		defer unix.Close(s)
		require.NoError(t, unix.SetsockoptInt(s, unix.SOL_PACKET, unix.PACKET_QDISC_BYPASS, 1)) // a queue works only a while after its link
		send := func(n int) {
			for range n {
				require.NoError(t, unix.Sendto(s, make([]byte, 60), 0, &unix.SockaddrLinklayer{Ifindex: link("guest").Attrs().Index}))
			}
		}
		b, err := newBell(link("vif7.0").Attrs().Index)
		require.NoError(t, err)
		defer b.socket.Close()
		rung := make(chan struct{}, 1)
		ring := func() { rung <- struct{}{} }
		rings := func(within time.Duration) bool {
			select {
			case <-rung:
			case <-time.After(within):
			}
			return b.Spoke(ring)
		}
		require.True(t, b.Spoke(ring), "before anybody listened")
		send(100)
		require.False(t, b.Spoke(ring))
		require.True(t, rings(time.Minute))
		require.False(t, b.Spoke(ring))
		require.False(t, rings(100*time.Millisecond))

		require.NoError(t, netlink.LinkSetDown(link("vif7.0")))
		require.True(t, rings(time.Minute))
		require.NoError(t, netlink.LinkSetUp(link("vif7.0")))
		require.False(t, b.Spoke(ring))
		send(1)
		require.True(t, rings(time.Minute))
	})
}
