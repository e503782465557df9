package redirect

import (
	"net"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/net/icmp"
	"golang.org/x/net/ipv4"

	"holdfast/xen/network/tunnel"
	"holdfast/xen/testbed/netns"
	"holdfast/xen/testbed/ovstest"
)

// pings is like answers. The userspace datapath would not complete the checksums of UDP.
func pings(address string) bool {
	conn, err := net.Dial("ip4:icmp", address)
	if err != nil {
		return false
	}
	defer conn.Close()
	request, _ := (&icmp.Message{Type: ipv4.ICMPTypeEcho, Body: &icmp.Echo{Data: make([]byte, 1472)}}).Marshal(nil)
	if _, err := conn.Write(request); err != nil || conn.SetReadDeadline(time.Now().Add(300*time.Millisecond)) != nil {
		return false
	}
	_, err = conn.Read(make([]byte, 1500))
	return err == nil
}

// A guest in a VLAN of Open vSwitch is reached over the other host when its bond has failed, also after both switches have restarted.
// Its port comes back as it was.
func TestDetourOnOpenVSwitch(t *testing.T) {
	a, b := ovstest.Start(t, "hf-oa"), ovstest.Start(t, "hf-ob")
	netns.Host(t, "hf-oguest")
	client := netns.Host(t, "hf-oclient")
	netns.Sh(t, `
for l in alink lan spare; do ip -n hf-oa link add $l type veth peer name $l netns hf-ob; ip -n hf-oa link set $l up; ip -n hf-ob link set $l up; done
ip -n hf-oa link add web0 address fe:ff:ff:ff:ff:ff type veth peer name eth0 netns hf-oguest
ip -n hf-oa link property add dev web0 altname vif7.0
ip -n hf-ob link add port type veth peer name eth0 netns hf-oclient
ip -n hf-oa link set web0 up; ip -n hf-ob link set port up
ip -n hf-oa address add 10.9.1.1/24 dev alink; ip -n hf-ob address add 10.9.1.2/24 dev alink
ip -n hf-oguest address add 10.9.30.1/24 dev eth0; ip -n hf-oguest link set eth0 up
ip -n hf-oclient address add 10.9.30.2/24 dev eth0; ip -n hf-oclient link set eth0 up`)
	for _, h := range []*ovstest.Host{a, b} {
		h.AddBridge("sw0")
		h.Sh("ovs-vsctl add-bond sw0 bond0 lan spare trunks=30 -- set Port bond0 other_config:bond-primary=lan")
	}
	a.Sh("ovs-vsctl add-port sw0 web0 tag=30 -- set Interface web0 external-ids:xen-vm-name=web")
	b.Sh("ovs-vsctl add-port sw0 port tag=30")
	const describe = "ovs-vsctl get Port web0 _uuid tag -- get Interface web0 type external_ids"
	before := a.Sh(describe)

	reached := func() (is bool) {
		client(func() { is = pings("10.9.30.1") })
		return is
	}
	var links *Links
	a.Do(func() error { links = Watch(); return nil })
	defer links.Close()
	works := func(bridge string) (is bool) {
		a.Do(func() (err error) {
			is, err = links.Reach([]Network{{Bridge: bridge}})
			return err
		})
		return is
	}
	const network = "sw0.30"
	require.Eventually(t, reached, time.Minute, 10*time.Millisecond)
	b.Sh("ip link set lan down")
	require.Eventually(t, reached, time.Minute, 10*time.Millisecond)
	require.True(t, works(network), "one member of the bond is enough")
	b.Sh("ip link set spare down")
	require.Eventually(t, func() bool { return !works(network) }, time.Minute, 10*time.Millisecond)
	require.False(t, works("sw0:30:31"))
	require.True(t, works("sw0.31"), "a VLAN of guests only")
	require.False(t, reached())

	there := tunnel.Tunnel{Number: 7 << 4, Here: net.IPv4(10, 9, 1, 2), There: net.IPv4(10, 9, 1, 1)}
	for range 2 { // once more does no harm
		b.Do(func() error { return Carry(network, there) })
		a.Do(func() error {
			return Lead("vif7.0", tunnel.Tunnel{Number: there.Number, Here: there.There, There: there.Here})
		})
	}
	require.Eventually(t, reached, time.Minute, 10*time.Millisecond, "by way of b")
	a.Restart()
	b.Restart()
	require.Eventually(t, reached, time.Minute, 10*time.Millisecond, "by way of b")
	require.NotContains(t, a.Sh("ovs-ofctl show sw0"), "web0", "no loop can arise")

	b.Sh("ip link set lan up")
	require.Eventually(t, func() bool { return works(network) }, time.Minute, 10*time.Millisecond)
	a.Do(func() error { return Back("vif7.0") })
	b.Do(func() error { return Drop(there.Number) })
	require.Eventually(t, reached, time.Minute, 10*time.Millisecond, "directly")
	require.Equal(t, before, a.Sh(describe))
	for _, h := range []*ovstest.Host{a, b} {
		require.NotRegexp(t, `hf7\.|hfx`, h.Sh("ip -o link; ovs-vsctl show"), "nothing is left")
	}
}
