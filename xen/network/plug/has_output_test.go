package plug

import (
	"errors"
	"net"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"holdfast/xen/testbed/netns"
)

// TestBell: it rings for what the guest sends, once however much that is, and also when its NIC was down meanwhile.
func TestBell(t *testing.T) {
	netns.Need(t)
	host := netns.Host(t, "hf-bell")
	netns.Sh(t, `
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
			return b.HasOutput(ring)
		}
		require.True(t, b.HasOutput(ring), "before anybody listened")
		send(100)
		require.False(t, b.HasOutput(ring))
		require.True(t, rings(time.Minute))
		require.False(t, b.HasOutput(ring))
		require.False(t, rings(100*time.Millisecond))

		require.NoError(t, netlink.LinkSetDown(link("vif7.0")))
		require.True(t, rings(time.Minute))
		require.NoError(t, netlink.LinkSetUp(link("vif7.0")))
		require.False(t, b.HasOutput(ring))
		send(1)
		require.True(t, rings(time.Minute))
	})
}

// withBell runs a test with a bell on a veth pair. send sends a frame as the guest, and returns when the bell's socket has seen it.
func withBell(t *testing.T, test func(b *bell, send func(frame []byte))) {
	netns.Need(t)
	host := netns.Host(t, "hf-acks")
	netns.Sh(t, `
ip -n hf-acks link add vif7.0 type veth peer name guest
for end in vif7.0 guest; do ip -n hf-acks link set $end addrgenmode none; ip -n hf-acks link set $end up; done`)
	host(func() {
		vif, err := net.InterfaceByName("vif7.0")
		require.NoError(t, err)
		guest, err := net.InterfaceByName("guest")
		require.NoError(t, err)
		w := &wire{T: t}
		out, in := w.socket("guest"), w.socket("vif7.0")
		require.NoError(t, unix.SetsockoptInt(out, unix.SOL_PACKET, unix.PACKET_QDISC_BYPASS, 1))
		// A socket that is bound to a protocol gets a frame after those that take all.
		require.NoError(t, unix.Bind(in, &unix.SockaddrLinklayer{Protocol: unix.ETH_P_IP >> 8, Ifindex: vif.Index}))
		b, err := newBell(vif.Index)
		require.NoError(t, err)
		defer b.socket.Close()
		test(b, func(frame []byte) {
			require.NoError(t, unix.Sendto(out, frame, 0, &unix.SockaddrLinklayer{Ifindex: guest.Index}))
			_, err := unix.Read(in, make([]byte, 1))
			require.NoError(t, err)
		})
	})
}

// awaitRing returns when the bell has rung.
func awaitRing(t *testing.T, b *bell) {
	rung := make(chan struct{}, 1)
	for !b.HasOutput(func() { rung <- struct{}{} }) {
		select {
		case <-rung:
		case <-time.After(time.Minute):
			t.Fatal("the bell does not ring")
		}
	}
}

func TestBellDoesNotRingForWhatAMarkCovers(t *testing.T) {
	withBell(t, func(b *bell, send func([]byte)) {
		for range 20 {
			send(tcpFrame(t, plainIPv4, ack(1), 100))
		}
		awaitRing(t, b)
		b.reset()
		require.False(t, b.rung)
		require.NoError(t, b.raw.Control(func(socket uintptr) { require.False(t, b.drain(socket)) }))
		send(tcpFrame(t, plainIPv4, ack(1), 100))
		awaitRing(t, b)
	})
}

func TestBellRingsForOutputThatNobodyKnewOfAtAMark(t *testing.T) {
	withBell(t, func(b *bell, send func([]byte)) {
		awaitRing(t, b)
		b.reset()
		send(tcpFrame(t, plainIPv4, ack(1), 100))
		b.reset()
		awaitRing(t, b)
	})
}

func TestBellTellsBareAcksFromReplies(t *testing.T) {
	withBell(t, func(b *bell, send func([]byte)) {
		number := uint32(0)
		onlyAcks := func(data ...int) bool {
			for _, size := range data {
				number += 10
				send(tcpFrame(t, plainIPv4, ack(number), size))
			}
			awaitRing(t, b)
			return b.OnlyAcks()
		}
		require.False(t, onlyAcks(100))
		b.reset()
		require.True(t, onlyAcks(0))
		require.True(t, onlyAcks(0))
		require.False(t, onlyAcks(100))
		require.False(t, onlyAcks(0), "the reply still waits")
		b.reset()
		require.False(t, onlyAcks(append(make([]int, 2*mostHeaders), 100)...), "the socket had no room for the reply")
		for range 2 * mostHeaders {
			send(tcpFrame(t, plainIPv4, ack(number), 100))
		}
		b.reset()
		require.True(t, onlyAcks(0), "what it missed before the mark does not count")
	})
}

// MSG_ZEROCOPY lends pages to the kernel as xen-netback does, and reports when they come back. A token bucket that takes 20 minutes
// for a packet stands in for the plug, which many kernels lack.
func TestHeldPacketsDoNotPinTheSendersPages(t *testing.T) {
	netns.Need(t)
	host, guest := netns.Host(t, "hf-pin"), netns.Host(t, "hf-pin-guest")
	netns.Sh(t, `
ip -n hf-pin link add vif7.0 up type veth peer name guest netns hf-pin-guest
ip -n hf-pin link add hf7.0 up type ifb
tc -n hf-pin qdisc add dev hf7.0 root tbf rate 8bit burst 1300 limit 100000
tc -n hf-pin qdisc add dev vif7.0 clsact
tc -n hf-pin filter add dev vif7.0 ingress protocol ip u32 match u32 0 0 action mirred egress redirect dev hf7.0
ip -n hf-pin-guest addr add 192.0.2.1/24 dev guest
ip -n hf-pin-guest link set guest up
ip -n hf-pin-guest neigh add 192.0.2.2 lladdr 02:00:00:00:00:02 dev guest`)
	var s int
	guest(func() {
		var err error
		s, err = unix.Socket(unix.AF_INET, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC, 0)
		require.NoError(t, err)
	})
	defer unix.Close(s)
	require.NoError(t, unix.SetsockoptInt(s, unix.SOL_SOCKET, unix.SO_ZEROCOPY, 1))
	data := make([]byte, 1200)
	host(func() {
		vif, err := net.InterfaceByName("vif7.0")
		require.NoError(t, err)
		ifb, err := netlink.LinkByName("hf7.0")
		require.NoError(t, err)
		send := func(flags int) {
			require.NoError(t, unix.Sendto(s, data, flags, &unix.SockaddrInet4{Addr: [4]byte{192, 0, 2, 2}, Port: 9}))
		}
		// pinned sends a packet, waits until it is held, and reports whether its pages are still lent.
		pinned := func() bool {
			held := func() uint32 {
				list, err := netlink.QdiscList(ifb)
				require.NoError(t, err)
				return list[0].Attrs().Statistics.Queue.Qlen
			}
			before := held()
			send(unix.MSG_ZEROCOPY)
			for began := time.Now(); held() == before; {
				require.Less(t, time.Since(began), time.Minute)
			}
			_, _, _, _, err := unix.Recvmsg(s, nil, make([]byte, 128), unix.MSG_ERRQUEUE|unix.MSG_DONTWAIT)
			return errors.Is(err, unix.EAGAIN)
		}
		send(0) // it empties the bucket
		require.True(t, pinned(), "without a bell")
		b, err := newBell(vif.Index)
		require.NoError(t, err)
		defer b.socket.Close()
		for range 2 * mostHeaders { // also when its socket is full
			require.False(t, pinned())
		}
	})
}
