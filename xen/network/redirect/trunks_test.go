package redirect

import (
	"net"
	"net/netip"
	"os/exec"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/vishvananda/netlink"

	"holdfast/xen/hypervisor"
	"holdfast/xen/network/netdev"
	"holdfast/xen/network/netprobe"
	"holdfast/xen/network/probewire"
	"holdfast/xen/network/tunnel"
	"holdfast/xen/network/vlan"
	"holdfast/xen/testbed/netns"
)

func vlansOf(t *testing.T, text string) vlan.Set {
	set, err := vlan.Parse(text)
	require.NoError(t, err)
	return set
}

func TestOnlyATrunkThatIsPresentLacksVLANs(t *testing.T) {
	lacks := func(alias string, master int, vlans string) bool {
		bridge := &netlink.Bridge{LinkAttrs: netlink.LinkAttrs{Name: "xenbr0", Index: 1, Alias: alias}, VlanFiltering: new(true)}
		uplink := &netlink.Device{LinkAttrs: netlink.LinkAttrs{Name: "lan", Index: 2, MasterIndex: master}}
		devices := newTopology([]netlink.Link{bridge, uplink}, map[int]netdev.Port{2: {VLANs: vlansOf(t, "5p/30")}})
		return devices.trunkLacks(Network{Bridge: "xenbr0", VLANs: vlansOf(t, vlans)})
	}
	require.True(t, lacks("holdfast-trunk:lan", 1, "30p/31"))
	require.False(t, lacks("holdfast-trunk:lan", 1, "30p/5"))
	require.False(t, lacks("holdfast-trunk:lan", 1, "1"), "the administrator has removed it")
	require.False(t, lacks("holdfast-trunk:lan", 0, "31"), "it was taken off")
	require.False(t, lacks("holdfast-trunk:gone", 1, "31"))
	require.False(t, lacks("lan", 1, "31"), "the bridge is the administrator's")
}

func TestTrunkGetsOnlyTheVLANsThatAreNeeded(t *testing.T) {
	netns.Need(t)
	host := netns.Host(t, "hf-trunk")
	if exec.Command("ip", "-n", "hf-trunk", "link", "add", "name", "own", "up", "type", "bridge", "vlan_filtering", "1").Run() != nil {
		netns.Unsupported(t, "this kernel's bridges cannot filter VLANs")
	}
	const ifup = `
ip -n hf-trunk link add name xenbr0 up type bridge vlan_filtering 1
ip -n hf-trunk link set lan master xenbr0
bridge -n hf-trunk vlan add dev lan vid 7
ip -n hf-trunk link set dev xenbr0 alias holdfast-trunk:lan`
	netns.Sh(t, `
ip="ip -n hf-trunk"
$ip link add lan up type veth peer name cable
$ip link add dmz up master own type veth peer name cable2
$ip link add vif9.0 up type veth peer name guest`+ifup+`
$ip link set vif9.0 master xenbr0
bridge -n hf-trunk vlan add dev vif9.0 vid 90`)
	host(func() {
		carried := func(name string) string {
			device, err := netlink.LinkByName(name)
			require.NoError(t, err)
			ports, err := netdev.Ports()
			require.NoError(t, err)
			return ports[device.Attrs().Index].VLANs.String()
		}
		links := Watch()
		defer links.Close()
		networks := []Network{{"xenbr0", vlansOf(t, "30p/31-32")}, {"xenbr0", nil}, {"own", vlansOf(t, "40")}, {"absent", vlansOf(t, "50")}}
		require.NoError(t, links.ExtendTrunks(networks))
		require.Equal(t, "1p/7/30-32/90", carried("lan"))
		require.Equal(t, "1", carried("dmz"))
		works, err := links.Reach(networks[:1])
		require.NoError(t, err)
		require.False(t, works, "the VLANs now have an uplink, and that has no carrier")

		refused := []Network{{"xenbr0", vlan.Set{{ID: 50}, {ID: 4095}}}} // the kernel takes only the first
		require.ErrorContains(t, links.ExtendTrunks(refused), "to the uplink lan")
		require.ErrorContains(t, links.ExtendTrunks(refused), "to the uplink lan")
		require.Equal(t, "1p/7/30-32/90", carried("lan"))

		way := tunnel.Tunnel{Number: 7, Here: net.IPv4(10, 9, 1, 1), There: net.IPv4(10, 9, 1, 2)}
		require.NoError(t, CarryOn(Network{"xenbr0", vlansOf(t, "60")}, way))
		require.Equal(t, "1p/7/30-32/60/90", carried("lan"))

		wire := links.OpenWire(func(hypervisor.Definition) []probewire.NIC {
			return []probewire.NIC{{Bridge: "xenbr0", VLANs: vlansOf(t, "70")}}
		})
		defer wire.Close()
		wire.Configure([]netprobe.Guest{{VM: 1}}, netip.Addr{})
		require.True(t, wire.Networks()[0].Uplinked, "the first probes already have their VLAN")

		netns.Sh(t, "ip -n hf-trunk link del xenbr0"+ifup)
		links.expire()
		require.NoError(t, links.ExtendTrunks(networks))
		require.Equal(t, "1p/7/30-32", carried("lan"), "after a restart of the network")
	})
}
