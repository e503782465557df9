package plug

import (
	"net"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"holdfast/xen/testbed/netns"
)

// The switch beyond the host learns the guest's address in each of the NIC's VLANs, and in no other.
func TestAnnounceInVLANs(t *testing.T) {
	netns.Need(t)
	host := netns.Host(t, "hf-announce")
	if exec.Command("ip", "-n", "hf-announce", "link", "add", "name", "xenbr0", "type", "bridge", "vlan_filtering", "1").Run() != nil {
		netns.Unsupported(t, "this kernel's bridges cannot filter VLANs")
	}
	netns.Sh(t, `
ip="ip -n hf-announce"; vlan="bridge -n hf-announce vlan"
$ip link add name switch type bridge vlan_filtering 1
$ip link add lan type veth peer name cable
$ip link add vif7.0 type veth peer name guest
$ip link set lan up master xenbr0; $ip link set vif7.0 up master xenbr0; $ip link set cable up master switch
$ip link set xenbr0 up; $ip link set switch up
$vlan del dev vif7.0 vid 1; $vlan add dev vif7.0 vid 30 pvid untagged; $vlan add dev vif7.0 vid 31-32
$vlan add dev lan vid 30; $vlan add dev lan vid 31 untagged
$vlan add dev cable vid 30-32; $vlan add dev cable vid 31 pvid`)
	guest := net.HardwareAddr{0, 0x16, 0x3e, 0, 0, 7}
	var learned []string
	require.Eventually(t, func() bool { // the ports take a moment until they forward
		host(func() {
			if err := (&Plug{nic: "vif7.0", guest: guest}).Announce(); err != nil {
				t.Error(err)
			}
		})
		learned = nil
		for line := range strings.Lines(netns.Sh(t, "bridge -n hf-announce fdb show br switch")) {
			if fields := strings.Fields(line); fields[0] == guest.String() {
				learned = append(learned, strings.Join(fields[1:5], " "))
			}
		}
		return len(learned) >= 2
	}, time.Minute, 50*time.Millisecond)
	require.ElementsMatch(t, []string{"dev cable vlan 30", "dev cable vlan 31"}, learned)
}

func TestAnnounceFollowsTheCardToAnotherBridge(t *testing.T) {
	netns.Need(t)
	host := netns.Host(t, "hf-follow")
	netns.Sh(t, `
ip="ip -n hf-follow"
$ip link add name switch up type bridge
$ip link add vif7.0 type veth peer name guest
for n in 0 1; do
	$ip link add name xenbr$n up type bridge
	$ip link add lan$n type veth peer name cable$n
	$ip link set lan$n up master xenbr$n; $ip link set cable$n up master switch
done`)
	p := &Plug{nic: "vif7.0", guest: net.HardwareAddr{0, 0x16, 0x3e, 0, 0, 7}}
	defer p.announcer.close()
	for _, n := range []string{"0", "1"} {
		netns.Sh(t, "ip -n hf-follow link set vif7.0 master xenbr"+n)
		require.Eventually(t, func() bool { // the ports take a moment until they forward
			host(func() { assert.NoError(t, p.Announce()) })
			return strings.Contains(netns.Sh(t, "bridge -n hf-follow fdb show br switch"), p.guest.String()+" dev cable"+n)
		}, time.Minute, 50*time.Millisecond)
	}
}

// A repeated announcement covers the VLAN that the guest uses, and few of the others.
func TestAnnounceInManyVLANs(t *testing.T) {
	netns.Need(t)
	host := netns.Host(t, "hf-many")
	if exec.Command("ip", "-n", "hf-many", "link", "add", "name", "xenbr0", "up", "type", "bridge", "vlan_filtering", "1").Run() != nil {
		netns.Unsupported(t, "this kernel's bridges cannot filter VLANs")
	}
	netns.Sh(t, `
ip="ip -n hf-many"; bridge="bridge -n hf-many"
$ip link add name switch up type bridge vlan_filtering 1
$ip link add lan up master xenbr0 type veth peer name cable
$ip link add vif7.0 up master xenbr0 type veth peer name guest
$ip link set cable up master switch; $ip link set guest up
for port in lan cable vif7.0; do $bridge vlan add dev $port vid 2-500; done`)
	require.Eventually(t, func() bool {
		return strings.Count(netns.Sh(t, "bridge -n hf-many link"), "state forwarding") == 3
	}, time.Minute, 50*time.Millisecond)
	netns.Sh(t, "bridge -n hf-many fdb add 00:16:3e:00:00:07 dev vif7.0 vlan 400 master static")
	p := &Plug{nic: "vif7.0", guest: net.HardwareAddr{0, 0x16, 0x3e, 0, 0, 7}}
	defer p.announcer.close()
	announce := func(want int) (learned string) {
		netns.Sh(t, "ip -n hf-many link set switch type bridge fdb_flush")
		host(func() { assert.NoError(t, p.Announce()) })
		require.Eventually(t, func() bool {
			learned = netns.Sh(t, "bridge -n hf-many fdb show br switch")
			return strings.Count(learned, p.guest.String()) == want
		}, time.Minute, 50*time.Millisecond)
		return learned
	}
	announce(500)
	require.Contains(t, announce(2+vlansPerTurn), p.guest.String()+" dev cable vlan 400 ")
}
