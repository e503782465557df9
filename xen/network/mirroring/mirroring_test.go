package mirroring

import (
	"bytes"
	"io"
	"net"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"holdfast/xen/network/tunnel"
	"holdfast/xen/testbed/netns"
)

// serve answers each question that comes to an address with as much again, until the test ends.
func serve(t *testing.T, address string) {
	l, err := net.Listen("tcp", address)
	if err != nil {
		t.Error(err)
		return
	}
	t.Cleanup(func() { _ = l.Close() })
	go func() {
		for {
			conn, err := l.Accept()
			if err != nil {
				return
			}
			go func() { _, _ = io.Copy(conn, conn) }()
		}
	}()
}

// listen returns a socket with all that comes to a NIC.
func listen(t *testing.T, nic string) int {
	link, err := net.InterfaceByName(nic)
	if err != nil {
		t.Error(err)
		return -1
	}
	s, err := unix.Socket(unix.AF_PACKET, unix.SOCK_RAW|unix.SOCK_NONBLOCK, int(network(unix.ETH_P_ALL)))
	if err == nil {
		err = unix.Bind(s, &unix.SockaddrLinklayer{Protocol: network(unix.ETH_P_ALL), Ifindex: link.Index})
	}
	if err != nil {
		t.Error(err)
	}
	t.Cleanup(func() { _ = unix.Close(s) })
	return s
}

// received returns all that has come to a socket.
func received(socket int) (all []byte) {
	for frame := make([]byte, 1<<16); ; {
		n, _, err := unix.Recvfrom(socket, frame, 0)
		if err != nil {
			return all
		}
		all = append(all, frame[:n]...)
	}
}

// TestOverhear: what a client asks the guest on host a is what its twin on host b is asked again, but for what the last checkpoint has. Bulk data do not go
// that way.
func TestOverhear(t *testing.T) {
	netns.Need(t)
	a, b := netns.Host(t, "hf-oa"), netns.Host(t, "hf-ob")
	guest, twin, client := netns.Host(t, "hf-oguest"), netns.Host(t, "hf-otwin"), netns.Host(t, "hf-oclient")
	netns.Sh(t, `
ip -n hf-oa link add xenbr0 type bridge; ip -n hf-oa link set xenbr0 up
ip -n hf-oa link add alink type veth peer name alink netns hf-ob
ip -n hf-oa link add vif7.0 type veth peer name eth0 netns hf-oguest
ip -n hf-ob link add vif9.0 type veth peer name eth0 netns hf-otwin
ip -n hf-oa link add port type veth peer name eth0 netns hf-oclient
for l in vif7.0 port; do ip -n hf-oa link set $l up master xenbr0; done
ip -n hf-oa address add 10.9.1.1/24 dev alink; ip -n hf-ob address add 10.9.1.2/24 dev alink
ip -n hf-oa link set alink up; ip -n hf-ob link set alink up; ip -n hf-ob link set vif9.0 up
ip netns exec hf-oa tc qdisc add dev vif7.0 clsact
for h in guest twin; do ip -n hf-o$h link set eth0 address 00:16:3e:00:00:07; ip -n hf-o$h link set eth0 up; done
ip -n hf-oguest address add 10.9.8.1/24 dev eth0
ip -n hf-oclient address add 10.9.8.2/24 dev eth0; ip -n hf-oclient link set eth0 up`)
	guest(func() { serve(t, "10.9.8.1:7") })
	var s int
	twin(func() { s = listen(t, "eth0") })

	way := tunnel.Tunnel{Number: 1<<23 | 7<<4, Here: net.IPv4(10, 9, 1, 1), There: net.IPv4(10, 9, 1, 2)}
	var receiver *Receiver
	b(func() {
		var err error
		receiver, err = Listen(tunnel.Tunnel{Number: way.Number, Here: way.There, There: way.Here}, "vif9.0", net.HardwareAddr{0, 0x16, 0x3e, 0, 0, 7})
		require.NoError(t, err)
	})
	for range 2 { // once more does no harm
		a(func() { require.NoError(t, Tell("vif7.0", way)) })
	}
	var conn net.Conn
	client(func() { // the kernel repeats what is lost until the bridge forwards
		var err error
		if conn, err = net.DialTimeout("tcp", "10.9.8.1:7", 20*time.Second); err != nil {
			t.Error(err)
		}
	})
	require.NotNil(t, conn)
	defer conn.Close()
	ask := func(question []byte) {
		_, err := conn.Write(question)
		require.NoError(t, err)
		_, err = io.ReadFull(conn, make([]byte, len(question)))
		require.NoError(t, err)
	}
	ask([]byte("in the checkpoint before"))
	for range 3 {
		b(receiver.Forget)
	}
	ask([]byte("in no checkpoint"))
	ask(make([]byte, 1<<20))
	require.Less(t, len(receiver.heard), 3)
	b(func() {
		questions, done, err := receiver.Repeat("vif9.0", nil)
		require.Positive(t, questions)
		require.True(t, done)
		require.NoError(t, err)
	})
	asked := received(s)
	require.Contains(t, string(asked), "in no checkpoint")
	require.NotContains(t, string(asked), "before")
	require.Less(t, len(asked), 16<<10)
	require.False(t, bytes.Contains(asked, make([]byte, largest)))

	a(func() { require.NoError(t, Quiet("vif7.0")) })
	b(func() { require.NoError(t, receiver.Close()) })
	for _, name := range []string{"hf-oa", "hf-ob"} {
		require.NotContains(t, netns.Sh(t, "ip -n "+name+" -o link"), "hf7", "nothing is left")
	}
	ask([]byte("still there"))
}
