package redirect

import (
	"net"
	"os/exec"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"holdfast/xen/network/tunnel"
	"holdfast/xen/network/vlan"
	"holdfast/xen/testbed/netns"
)

// A guest stays in its VLANs on the way over the other host and back. Its NIC has a vifname, and vif7.0 is its alternative name.
func TestDetourKeepsVLANs(t *testing.T) {
	netns.Need(t)
	a, b := netns.Host(t, "hf-va"), netns.Host(t, "hf-vb")
	guest, client := netns.Host(t, "hf-vguest"), netns.Host(t, "hf-vclient")
	if exec.Command("ip", "-n", "hf-va", "link", "add", "name", "xenbr0", "type", "bridge", "vlan_filtering", "1").Run() != nil {
		netns.Unsupported(t, "this kernel's bridges cannot filter VLANs")
	}
	netns.Sh(t, `
ip -n hf-vb link add name xenbr0 type bridge vlan_filtering 1
ip -n hf-va link add alink type veth peer name alink netns hf-vb
ip -n hf-va link add lan type veth peer name lan netns hf-vb
ip -n hf-va link add web0 address fe:ff:ff:ff:ff:ff type veth peer name eth0 netns hf-vguest
ip -n hf-va link property add dev web0 altname vif7.0
ip -n hf-vb link add port type veth peer name eth0 netns hf-vclient
for h in a b; do for l in lo xenbr0 alink; do ip -n hf-v$h link set $l up; done; done
for l in "a lan" "a web0" "b lan" "b port"; do
	set -- $l; ip -n hf-v$1 link set $2 up master xenbr0
	bridge -n hf-v$1 vlan del dev $2 vid 1; bridge -n hf-v$1 vlan add dev $2 vid 30-32
done
bridge -n hf-va vlan add dev web0 vid 30 pvid untagged; bridge -n hf-vb vlan add dev port vid 30 pvid untagged
ip -n hf-va address add 10.9.1.1/24 dev alink; ip -n hf-vb address add 10.9.1.2/24 dev alink
for l in "guest 1" "client 2"; do
	set -- $l; ip -n hf-v$1 link add link eth0 name eth0.31 type vlan id 31
	ip -n hf-v$1 address add 10.9.30.$2/24 dev eth0; ip -n hf-v$1 link set eth0 up
	ip -n hf-v$1 address add 10.9.31.$2/24 dev eth0.31; ip -n hf-v$1 link set eth0.31 up
done`)
	guest(func() { echo(t, "10.9.30.1:7"); echo(t, "10.9.31.1:7") })
	reached := func() (is bool) {
		client(func() { is = answers("10.9.30.1:7", 1500) && answers("10.9.31.1:7", 1500) })
		return is
	}
	do := func(on func(func()), what func() error) {
		t.Helper()
		var err error
		on(func() { err = what() })
		require.NoError(t, err)
	}
	vlans, err := vlan.Parse("30p/31-32")
	require.NoError(t, err)
	network := Network{Bridge: "xenbr0", VLANs: vlans}
	home := func() (n Network) {
		do(a, func() error {
			bridge, vlans, err := Home("vif7.0")
			if bridge != nil {
				n = Network{Bridge: bridge.Attrs().Name, VLANs: vlans}
			}
			return err
		})
		return n
	}
	var links *Links
	a(func() { links = Watch() })
	defer links.Close()
	broken := func() (is bool) {
		a(func() {
			works, err := links.Reach([]Network{network})
			is = err == nil && !works
		})
		return is
	}
	require.Eventually(t, reached, time.Minute, 10*time.Millisecond)
	require.Equal(t, network, home())
	require.False(t, broken())

	netns.Sh(t, "ip -n hf-vb link set lan down")
	require.Eventually(t, broken, time.Minute, 10*time.Millisecond)
	there := tunnel.Tunnel{Number: 7 << 4, Here: net.IPv4(10, 9, 1, 2), There: net.IPv4(10, 9, 1, 1)}
	for range 2 { // once more does no harm
		do(b, func() error { return CarryOn(network, there) })
		do(a, func() error {
			return Lead("vif7.0", tunnel.Tunnel{Number: there.Number, Here: there.There, There: there.Here})
		})
	}
	require.Eventually(t, reached, time.Minute, 10*time.Millisecond, "by way of b")
	require.Equal(t, network, home())

	netns.Sh(t, "ip -n hf-vb link set lan up")
	do(a, func() error { return Back("vif7.0") })
	do(b, func() error { return Drop(there.Number) })
	require.Equal(t, network, home())
	require.Eventually(t, reached, time.Minute, 10*time.Millisecond, "directly")
}
