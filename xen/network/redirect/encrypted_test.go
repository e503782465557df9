package redirect

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"os/exec"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"holdfast/xen/hypervisor"
	"holdfast/xen/network/tunnel"
	"holdfast/xen/testbed/netns"
)

const (
	redirectedNumber = 7 << 4
	guestAddress     = "10.9.8.1"
	secret           = "a guest's secret"
)

// tunnelHost is one of the two hosts of a redirection.
type tunnelHost struct {
	in     func(func())
	device *tunnel.Host
	peer   hypervisor.TunnelPeer // as the other host knows it
}

// redirection is a guest on a whose client reaches it only through b. The hosts' link has an MTU of 1500, and a stranger on its switch.
// Neither guest nor client gets ICMP.
type redirection struct {
	*testing.T
	a, b                    tunnelHost
	guest, client, stranger func(func())
}

func newRedirection(t *testing.T, guestMTU int) *redirection {
	netns.Need(t)
	r := &redirection{T: t, guest: netns.Host(t, "hf-guest"), client: netns.Host(t, "hf-client"), stranger: netns.Host(t, "hf-stranger")}
	host := func(name string, n int) tunnelHost {
		address, endpoint := netip.MustParseAddr(fmt.Sprint("fe80::", n)), netip.AddrFrom4([4]byte{10, 9, 1, byte(n)})
		return tunnelHost{in: netns.Host(t, name), device: new(tunnel.Host), peer: hypervisor.TunnelPeer{Address: address, Endpoint: endpoint}}
	}
	r.a, r.b = host("hf-a", 1), host("hf-b", 2)
	netns.Sh(t, fmt.Sprintf(`
ip -n hf-stranger link add switch up type bridge
ip -n hf-stranger address add 10.9.1.3/24 dev switch
for host in "a 1" "b 2"; do set -- $host
	ip -n hf-$1 link add xenbr0 up type bridge
	ip -n hf-$1 link add alink address 02:00:00:00:00:0$2 up type veth peer name to$1 netns hf-stranger
	ip -n hf-stranger link set to$1 up master switch
	ip -n hf-$1 address add 10.9.1.$2/24 dev alink
done
for end in "a vif7.0 guest 1" "b port client 2"; do set -- $end
	ip -n hf-$1 link add $2 mtu %[1]d up master xenbr0 type veth peer name eth0 mtu %[1]d netns hf-$3
	ip -n hf-$3 link set eth0 address 02:00:00:00:08:0$4 up
	ip -n hf-$3 address add 10.9.8.$4/24 dev eth0
	tc -n hf-$3 qdisc add dev eth0 ingress
	tc -n hf-$3 filter add dev eth0 ingress protocol ip u32 match ip protocol 1 0xff action drop
done`, guestMTU))
	return r
}

func (r *redirection) must(in func(func()), do func() error) {
	r.Helper()
	var err error
	in(func() { err = do() })
	require.NoError(r, err)
}

// encrypt opens both hosts' devices, and gives each the other's key.
func (r *redirection) encrypt() {
	for _, h := range []*tunnelHost{&r.a, &r.b} {
		r.must(h.in, func() (err error) {
			h.peer.Key, err = h.device.Open(h.peer.Address)
			return err
		})
		device := h.device
		r.Cleanup(func() { assert.NoError(r, device.Close()) })
	}
	r.must(r.a.in, func() error { return r.a.device.SetPeers([]hypervisor.TunnelPeer{r.b.peer}) })
	r.must(r.b.in, func() error { return r.b.device.SetPeers([]hypervisor.TunnelPeer{r.a.peer}) })
	require.NoError(r, r.probe(time.Minute))
}

func (r *redirection) probe(limit time.Duration) (err error) {
	ctx, cancel := context.WithTimeout(r.Context(), limit)
	defer cancel()
	r.a.in(func() { err = r.a.device.Probe(ctx, r.b.peer.Address) })
	return err
}

// open opens both ends of the tunnel, which is plain unless the hosts have keys.
func (r *redirection) open() {
	between := func(here, there hypervisor.TunnelPeer) tunnel.Tunnel {
		t := tunnel.Tunnel{Number: redirectedNumber, Here: here.Endpoint.AsSlice(), There: there.Endpoint.AsSlice()}
		if !there.Key.IsZero() {
			t.Self, t.Peer = here.Address, there.Address
		}
		return t
	}
	r.must(r.b.in, func() error { return Carry("xenbr0", between(r.b.peer, r.a.peer)) })
	r.must(r.a.in, func() error { return Lead("vif7.0", between(r.a.peer, r.b.peer)) })
}

// transfer has the client upload some bytes over TCP, and the guest send them back.
func (r *redirection) transfer(size int) {
	var listener net.Listener
	r.must(r.guest, func() (err error) {
		listener, err = net.Listen("tcp", guestAddress+":0")
		return err
	})
	defer listener.Close()
	go func() {
		if conn, err := listener.Accept(); err == nil {
			defer conn.Close()
			data, _ := io.ReadAll(conn) // the client notices what is missing
			_, _ = conn.Write(data)
		}
	}()
	var conn net.Conn
	r.must(r.client, func() (err error) {
		conn, err = net.DialTimeout("tcp", listener.Addr().String(), time.Minute)
		return err
	})
	defer conn.Close()
	require.NoError(r, conn.SetDeadline(time.Now().Add(5*time.Minute)))
	sent := bytes.Repeat([]byte(secret), size/len(secret))
	_, err := conn.Write(sent)
	require.NoError(r, err)
	require.NoError(r, conn.(*net.TCPConn).CloseWrite())
	received, err := io.ReadAll(conn)
	require.NoError(r, err)
	require.True(r, bytes.Equal(sent, received), "%d of %d bytes came back", len(received), len(sent))
}

// capture returns a function that returns all frames that b's devices of a name have passed since.
func (r *redirection) capture(name string) func() []byte {
	var socket int
	r.must(r.b.in, func() error {
		device, err := net.InterfaceByName(name)
		if err != nil {
			return err
		}
		if socket, err = unix.Socket(unix.AF_PACKET, unix.SOCK_RAW|unix.SOCK_NONBLOCK, 0); err != nil {
			return err
		}
		return unix.Bind(socket, &unix.SockaddrLinklayer{Protocol: unix.ETH_P_ALL << 8, Ifindex: device.Index})
	})
	return func() (all []byte) {
		defer unix.Close(socket)
		frame := make([]byte, 1<<16)
		for {
			n, err := unix.Read(socket, frame)
			if err != nil {
				return all
			}
			all = append(all, frame[:n]...)
		}
	}
}

// forge has the stranger send the guest a datagram in VXLAN, in each way that might reach a's tunnel. It returns those that arrive before
// the client's own, which is sent last.
func (r *redirection) forge() []string { return r.arrivals(r.sendForgeries) }

func (r *redirection) sendForgeries() {
	netns.Sh(r.T, `
ip -n hf-a address replace fe80::aa/64 dev alink nodad
ip -n hf-stranger address replace fe80::2/64 dev switch nodad  # that of b inside WireGuard
ip -n hf-stranger neighbour replace fe80::1 lladdr 02:00:00:00:00:01 dev switch`)
	for _, way := range []string{
		"remote 10.9.1.1 dstport 4789", "remote 10.9.1.1 dstport 9475", "remote 10.9.1.1 dstport 9474",
		"local fe80::2 remote fe80::1 dev switch dstport 9475", "local fe80::2 remote fe80::aa dev switch dstport 9475",
	} {
		netns.Sh(r.T, fmt.Sprintf(`
ip -n hf-stranger link add forged up type vxlan id %d %s
ip -n hf-stranger address add 10.9.8.3/24 dev forged
ip -n hf-stranger neighbour add %s lladdr 02:00:00:00:08:01 dev forged`, redirectedNumber, way, guestAddress))
		r.send(r.stranger, way)
		netns.Sh(r.T, "ip -n hf-stranger link del forged")
	}
	r.send(r.client, "end")
}

// arrivals calls send, and returns the datagrams that reach the guest before one that says "end".
func (r *redirection) arrivals(send func()) (arrived []string) {
	var inbox net.PacketConn
	r.must(r.guest, func() (err error) {
		inbox, err = net.ListenPacket("udp", guestAddress+":9")
		return err
	})
	defer inbox.Close()
	send()
	require.NoError(r, inbox.SetDeadline(time.Now().Add(time.Minute)))
	for text := make([]byte, 100); ; {
		n, _, err := inbox.ReadFrom(text)
		require.NoError(r, err)
		if string(text[:n]) == "end" {
			return arrived
		}
		arrived = append(arrived, string(text[:n]))
	}
}

func (r *redirection) send(from func(func()), text string) {
	r.must(from, func() error {
		conn, err := net.Dial("udp", guestAddress+":9")
		if err != nil {
			return err
		}
		defer conn.Close()
		_, err = conn.Write([]byte(text))
		return err
	})
}

func needWireGuard(t *testing.T) {
	netns.Need(t)
	if exec.Command("unshare", "--net", "ip", "link", "add", "type", "wireguard").Run() != nil {
		netns.Unsupported(t, "this kernel has no WireGuard")
	}
}

func TestRedirectedPacketsArriveWhole(t *testing.T) {
	needWireGuard(t)
	for _, mtu := range []int{1500, 9000} {
		t.Run(fmt.Sprint(mtu), func(t *testing.T) {
			r := newRedirection(t, mtu)
			r.encrypt()
			r.open()
			r.transfer(10_000_000)
		})
	}
}

// The tunnel begins as the previous release makes it, which also shows that the capture and the forgeries work.
func TestUpgradedTunnelIsPrivate(t *testing.T) {
	needWireGuard(t)
	r := newRedirection(t, 1500)
	r.open()
	captured := r.capture("alink")
	r.transfer(1000)
	require.Contains(t, string(captured()), secret)
	require.Equal(t, []string{"remote 10.9.1.1 dstport 4789"}, r.forge())

	r.encrypt()
	r.open()
	captured = r.capture("alink")
	r.transfer(10_000)
	frames := captured()
	assert.Greater(t, len(frames), 10_000)
	assert.False(t, bytes.Contains(frames, []byte(secret)), "the link shows the guest's data")
	assert.Empty(t, r.forge())
}

// The stranger joins the pool, and makes its own end of the tunnel.
func TestTunnelAcceptsOnlyThePartner(t *testing.T) {
	needWireGuard(t)
	r := newRedirection(t, 1500)
	r.encrypt()
	r.open()
	device := new(tunnel.Host)
	third := hypervisor.TunnelPeer{Address: netip.MustParseAddr("fe80::3"), Endpoint: netip.MustParseAddr("10.9.1.3")}
	r.must(r.stranger, func() (err error) {
		third.Key, err = device.Open(third.Address)
		return errors.Join(err, device.SetPeers([]hypervisor.TunnelPeer{r.a.peer}))
	})
	defer device.Close()
	r.must(r.a.in, func() error { return r.a.device.SetPeers([]hypervisor.TunnelPeer{r.b.peer, third}) })
	r.must(r.stranger, func() error {
		_, _, err := tunnel.Tunnel{Number: redirectedNumber, Self: third.Address, Peer: r.a.peer.Address}.Open("third", nil)
		return err
	})
	netns.Sh(t, `ip -n hf-stranger address add 10.9.8.3/24 dev third
ip -n hf-stranger neighbour add `+guestAddress+` lladdr 02:00:00:00:08:01 dev third
ip -n hf-client neighbour replace `+guestAddress+` lladdr 02:00:00:00:08:01 dev eth0`)

	// WireGuard keeps the order of a peer's packets, so a has dealt with the datagram once it has answered the probe.
	sendFrom := func(sender func(func()), via tunnelHost, text string) {
		r.send(sender, text)
		r.must(via.in, func() error {
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			return via.device.Probe(ctx, r.a.peer.Address)
		})
	}
	thirdHost := tunnelHost{in: r.stranger, device: device}
	assert.Empty(t, r.arrivals(func() {
		sendFrom(r.stranger, thirdHost, "from the third host")
		r.send(r.client, "end")
	}))

	r.must(r.a.in, func() error {
		return Lead("vif7.0", tunnel.Tunnel{Number: redirectedNumber, Self: r.a.peer.Address, Peer: third.Address})
	})
	assert.Empty(t, r.arrivals(func() {
		sendFrom(r.client, r.b, "from the former partner")
		r.send(r.stranger, "end")
	}))
}

func TestPlainTunnelDoesNotStayOnAHostWithoutWireGuard(t *testing.T) {
	needWireGuard(t)
	r := newRedirection(t, 1500)
	r.open()
	var err error
	r.b.in(func() {
		err = Carry("xenbr0", tunnel.Tunnel{Number: redirectedNumber, Self: r.b.peer.Address, Peer: r.a.peer.Address})
	})
	require.ErrorContains(t, err, tunnel.Device)
	assert.Empty(t, netns.Sh(t, "ip -n hf-b link show type vxlan"))
}

func TestTunnelOutlivesTheDaemon(t *testing.T) {
	needWireGuard(t)
	r := newRedirection(t, 1500)
	r.encrypt()
	r.open()
	devices := func() string { return netns.Sh(t, "ip -n hf-a -oneline link | cut -d: -f1,2") }
	before, key := devices(), r.a.peer.Key
	require.NoError(t, r.a.device.Close())
	r.transfer(10_000)

	r.a.device = new(tunnel.Host)
	r.must(r.a.in, func() error { return r.a.device.SetPeers([]hypervisor.TunnelPeer{{Address: r.b.peer.Address}}) })
	require.NoError(t, r.probe(time.Minute), "a peer stays until the new daemon has its key")
	r.encrypt()
	r.open()
	assert.Equal(t, key, r.a.peer.Key)
	assert.Equal(t, before, devices(), "no device is replaced")
	r.transfer(10_000)
}

func TestTunnelFollowsANewKey(t *testing.T) {
	needWireGuard(t)
	r := newRedirection(t, 1500)
	r.encrypt()
	r.open()
	key := r.b.peer.Key
	netns.Sh(t, "ip -n hf-b link del "+tunnel.Device)
	require.Error(t, r.probe(time.Second))
	r.encrypt()
	r.open()
	assert.NotEqual(t, key, r.b.peer.Key)
	r.transfer(10_000)

	r.must(r.b.in, func() error { return r.b.device.SetPeers(nil) })
	assert.Error(t, r.probe(time.Second), "a host that has left the pool")
}

func TestProbeFindsALinkThatDropsFragments(t *testing.T) {
	needWireGuard(t)
	r := newRedirection(t, 1500)
	r.encrypt()
	netns.Sh(t, `tc -n hf-b qdisc add dev alink ingress
tc -n hf-b filter add dev alink ingress protocol ip u32 match u16 0x2000 0x2000 at 6 action drop  # "more fragments"`)
	require.Error(t, r.probe(time.Second))
	netns.Sh(t, "ip -n hf-a link set alink mtu 1644; ip -n hf-b link set alink mtu 1644; for p in toa tob; do ip -n hf-stranger link set $p mtu 1644; done")
	assert.NoError(t, r.probe(time.Minute), "it needs no fragments there")
}
