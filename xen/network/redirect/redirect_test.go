package redirect

import (
	"fmt"
	"net"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"holdfast/xen/network/tunnel"
	"holdfast/xen/testbed/netns"
)

// echo says everything again that comes to an address, until the test ends.
func echo(t *testing.T, address string) {
	conn, err := net.ListenPacket("udp", address)
	if err != nil {
		t.Error(err)
		return
	}
	t.Cleanup(func() { _ = conn.Close() })
	go func() {
		b := make([]byte, 1<<16)
		for {
			n, from, err := conn.ReadFrom(b)
			if err != nil {
				return
			}
			_, _ = conn.WriteTo(b[:n], from) // who asks does so again
		}
	}()
}

// answers asks with the largest packet that goes through a network in one.
func answers(address string, frame int) bool {
	conn, err := net.Dial("udp", address)
	if err != nil {
		return false
	}
	defer conn.Close()
	question := make([]byte, frame-28)
	if _, err := conn.Write(question); err != nil || conn.SetReadDeadline(time.Now().Add(300*time.Millisecond)) != nil {
		return false
	}
	n, err := conn.Read(question)
	return err == nil && n == len(question)
}

// A guest on a is reached from the network of b while a's own network is broken, large packets too, and directly again afterwards.
func TestDetour(t *testing.T) {
	netns.Need(t)
	t.Run("ordinary packets", func(t *testing.T) { ownBridgeFor(t, 1500) })
	t.Run("jumbo packets", func(t *testing.T) { ownBridgeFor(t, 9000) })
}

func ownBridgeFor(t *testing.T, frame int) {
	a, b := netns.Host(t, "hf-a"), netns.Host(t, "hf-b")
	guest, client := netns.Host(t, "hf-guest"), netns.Host(t, "hf-client")
	netns.Sh(t, `
for h in a b; do ip -n hf-$h link set lo up; ip -n hf-$h link add xenbr0 type bridge; ip -n hf-$h link set xenbr0 up; done
ip -n hf-a link add alink type veth peer name alink netns hf-b
ip -n hf-a link add lan type veth peer name lan netns hf-b       # the cable of a's guest network leads to b's bridge
ip -n hf-a link add vif7.0 type veth peer name eth0 netns hf-guest
ip -n hf-b link add port type veth peer name eth0 netns hf-client
for l in "a lan" "a vif7.0" "b lan" "b port"; do set -- $l; ip -n hf-$1 link set $2 up master xenbr0; done
ip -n hf-a address add 10.9.1.1/24 dev alink; ip -n hf-b address add 10.9.1.2/24 dev alink
ip -n hf-a link set alink up; ip -n hf-b link set alink up
ip -n hf-guest address add 10.9.8.1/24 dev eth0; ip -n hf-guest link set eth0 up
ip -n hf-client address add 10.9.8.2/24 dev eth0; ip -n hf-client link set eth0 up`)
	netns.Sh(t, fmt.Sprintf(`for l in "a lan" "a vif7.0" "b lan" "b port" "guest eth0" "client eth0"; do set -- $l; ip -n hf-$1 link set $2 mtu %d; done`, frame))
	guest(func() { echo(t, "10.9.8.1:7") })
	reached := func() (is bool) {
		client(func() { is = answers("10.9.8.1:7", frame) })
		return is
	}
	var links *Links
	a(func() { links = Watch() })
	defer links.Close()
	works := func() (is bool) {
		a(func() {
			var err error
			if is, err = links.Work([]string{"xenbr0"}); err != nil {
				t.Error(err)
			}
			if _, err = links.Work([]string{"xenbr0", "xenbr1"}); err == nil || err.Error() != "there is no bridge xenbr1" {
				t.Error(err)
			}
		})
		return is
	}
	require.Eventually(t, reached, 20*time.Second, 10*time.Millisecond)
	require.True(t, works())

	netns.Sh(t, "ip -n hf-b link set lan down") // the other end of the cable: a loses its carrier
	require.Eventually(t, func() bool { return !works() }, 20*time.Second, 10*time.Millisecond)
	require.False(t, reached())

	there := tunnel.Tunnel{Number: 7<<4 | 1, Here: net.IPv4(10, 9, 1, 2), There: net.IPv4(10, 9, 1, 1)}
	back := tunnel.Tunnel{Number: there.Number, Here: there.There, There: there.Here}
	do := func(on func(func()), what func() error) {
		t.Helper()
		var err error
		on(func() { err = what() })
		require.NoError(t, err)
	}
	for range 2 { // once more does no harm
		do(b, func() error { return Carry("xenbr0", there) })
		do(a, func() error { return Lead("vif7.0", back) })
	}
	require.Eventually(t, reached, 20*time.Second, 10*time.Millisecond, "by way of b, in packets as large as ever")
	require.False(t, works(), "its own network is still broken")

	netns.Sh(t, "ip -n hf-b link set lan up")
	require.Eventually(t, works, 20*time.Second, 10*time.Millisecond)
	do(a, func() error { return Back("vif7.0") })
	do(b, func() error {
		found, err := Carried()
		require.Equal(t, map[uint32]bool{there.Number: true}, found, "a later life of the daemon knows of it")
		return err
	})
	do(b, func() error { return Drop(there.Number) })
	require.Eventually(t, reached, 20*time.Second, 10*time.Millisecond)
	for _, name := range []string{"hf-a", "hf-b"} {
		require.NotRegexp(t, `hf7\.|hfx`, netns.Sh(t, "ip -n "+name+" -o link"), "nothing is left")
	}
	do(a, func() error { return Back("vif7.0") })
}
