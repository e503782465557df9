package mirroring

import (
	"bytes"
	"net"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"holdfast/xen/base/nonblock"
	"holdfast/xen/network/tunnel"
	"holdfast/xen/testbed/netns"
)

// TestAnswersComeAgain: an answer that never left by the guest's NIC reaches its client by that of the twin. What would do harm twice does not.
func TestAnswersComeAgain(t *testing.T) {
	netns.Need(t)
	for _, address := range []string{"10.9.8.2:7", "[fd00::2]:7"} {
		t.Run(address, func(t *testing.T) {
			host, guest, client := netns.Host(t, "hf-ahost"), netns.Host(t, "hf-aguest"), netns.Host(t, "hf-aclient")
			netns.Sh(t, `
ip -n hf-ahost link add xenbr0 up type bridge; ip -n hf-ahost address add 10.9.1.2/24 dev xenbr0
ip -n hf-ahost link add vif9.0 type veth peer name twin; ip -n hf-ahost link set twin up
ip -n hf-ahost link add vif7.0 type veth peer name eth0 netns hf-aguest
ip -n hf-ahost link add port type veth peer name eth0 netns hf-aclient
for l in vif9.0 vif7.0 port; do ip -n hf-ahost link set $l up master xenbr0; done
n=0; for h in hf-aguest hf-aclient; do
	n=$((n+1)); ip -n $h link set eth0 up; ip -n $h address add 10.9.8.$n/24 dev eth0; ip -n $h address add fd00::$n/64 dev eth0 nodad
done`)
			var (
				door           net.Listener
				stream, single net.Conn
				record         *Record
				receiver       *Receiver
				err            error
			)
			client(func() { door, err = net.Listen("tcp", address) })
			require.NoError(t, err)
			defer door.Close()
			guest(func() { stream, err = net.DialTimeout("tcp", address, time.Minute) })
			require.NoError(t, err)
			defer stream.Close()
			guest(func() { single, err = net.Dial("udp", address) })
			require.NoError(t, err)
			defer single.Close()
			conn, err := door.Accept()
			require.NoError(t, err)
			defer conn.Close()
			host(func() { record, err = NewRecord("vif7.0") })
			require.NoError(t, err)
			defer record.Close()
			host(func() {
				receiver, err = Listen(tunnel.Tunnel{Number: 7, Here: net.IPv4(10, 9, 1, 2), There: net.IPv4(10, 9, 1, 1)}, "vif9.0", make([]byte, 6))
			})
			require.NoError(t, err)
			defer host(func() { _ = receiver.Close() })

			netns.Sh(t, "ip -n hf-ahost link set vif7.0 nomaster") // nothing leaves by this NIC any more
			_, err = single.Write(bytes.Repeat([]byte("once"), 20))
			require.NoError(t, err)
			_, err = stream.Write([]byte("done"))
			require.NoError(t, err)
			var said [][]byte
			require.Eventually(t, func() bool { said = record.Take(); return len(said) > 0 }, time.Minute, time.Millisecond)
			require.NotContains(t, string(bytes.Join(said, nil)), "once")

			host(func() { _, _, err = receiver.Repeat("vif9.0", said) })
			require.NoError(t, err)
			require.NoError(t, conn.SetDeadline(time.Now().Add(20*time.Second)))
			answer := make([]byte, 16)
			n, err := conn.Read(answer)
			require.NoError(t, err)
			require.Equal(t, "done", string(answer[:n]))
		})
	}
}

func TestTakeSpansSeveralBatches(t *testing.T) {
	ends, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_SEQPACKET|unix.SOCK_NONBLOCK, 0)
	require.NoError(t, err)
	defer unix.Close(ends[0])
	record := &Record{socket: ends[1], batch: nonblock.NewBatch(answersPerCall, 1)}
	defer record.Close()
	for _, n := range []int{0, 1, answersPerCall, 2*answersPerCall + 1} {
		var sent [][]byte
		for i := range n {
			sent = append(sent, []byte{byte(i)})
			_, err := unix.Write(ends[0], sent[i])
			require.NoError(t, err)
		}
		require.Equal(t, sent, record.Take())
	}
}
