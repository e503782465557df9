package mirroring

import (
	"net"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"holdfast/xen/testbed/netns"
)

// TestGuestConnectsLate: what comes for a guest before it has connected its NIC reaches it afterwards, though nobody says it twice. What belongs to another
// virtual LAN or another guest does not.
func TestGuestConnectsLate(t *testing.T) {
	netns.Need(t)
	host, guest, client := netns.Host(t, "hf-late"), netns.Host(t, "hf-lguest"), netns.Host(t, "hf-lclient")
	netns.Sh(t, `
ip -n hf-late link add xenbr0 type bridge; ip -n hf-late link set xenbr0 up
ip -n hf-late link add vif9.0 type veth peer name eth0 netns hf-lguest
ip -n hf-late link add port type veth peer name eth0 netns hf-lclient
for l in vif9.0 port; do ip -n hf-late link set $l up master xenbr0; done
ip -n hf-lguest link set eth0 address 00:16:3e:00:00:07
ip -n hf-lclient link set eth0 up; ip -n hf-lclient address add 10.9.8.2/24 dev eth0
ip -n hf-lclient neighbour add 10.9.8.1 lladdr 00:16:3e:00:00:07 dev eth0
ip -n hf-lclient neighbour add 10.9.8.9 lladdr 00:16:3e:00:00:09 dev eth0`)
	address := net.HardwareAddr{0, 0x16, 0x3e, 0, 0, 7}
	receiver := New(address)
	host(func() { require.NoError(t, receiver.Stay("vif9.0")) })
	client(func() {
		conn, err := net.Dial("udp", "10.9.8.1:7")
		require.NoError(t, err)
		_, err = conn.Write([]byte("in a false alarm"))
		require.NoError(t, err)
		require.NoError(t, conn.Close())
	})
	host(func() {
		require.Eventually(t, func() bool {
			n, _ := unix.IoctlGetInt(receiver.bridge, unix.SIOCINQ)
			return n > 0
		}, 20*time.Second, time.Millisecond)
		require.NoError(t, receiver.Leave())
		_, done, err := receiver.Repeat("vif9.0", nil)
		require.False(t, done)
		require.NoError(t, err)
	})
	client(func() {
		for _, address := range []string{"10.9.8.1:7", "10.9.8.9:7"} {
			conn, err := net.Dial("udp", address)
			require.NoError(t, err)
			_, err = conn.Write([]byte("for " + address))
			require.NoError(t, err)
			require.NoError(t, conn.Close())
		}
		link, err := net.InterfaceByName("eth0")
		require.NoError(t, err)
		tagged := append(append(append([]byte(nil), address...), link.HardwareAddr...), 0x81, 0, 0, 5, 0x88, 0xb5) // virtual LAN 5, a type for experiments
		raw := listen(t, "eth0")
		require.NoError(t, unix.Sendto(raw, append(tagged, "for another LAN"...), 0, &unix.SockaddrLinklayer{Ifindex: link.Index}))
	})
	netns.Sh(t, "ip -n hf-lguest link set eth0 up")
	var s int
	guest(func() { s = listen(t, "eth0") })
	host(func() {
		for until, done := time.Now().Add(20*time.Second), false; !done; time.Sleep(time.Millisecond) {
			var questions int
			var err error
			questions, done, err = receiver.Repeat("vif9.0", nil)
			require.NoError(t, err)
			require.True(t, !done || questions > 0)
			require.True(t, time.Now().Before(until))
		}
		require.NoError(t, receiver.Close())
	})
	came := string(received(s))
	require.Contains(t, came, "for 10.9.8.1:7")
	require.NotContains(t, came, "for 10.9.8.9:7")
	require.NotContains(t, came, "for another LAN")
	require.NotContains(t, came, "in a false alarm")
}
