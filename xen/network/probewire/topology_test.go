package probewire

import (
	"net"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/vishvananda/netlink"

	"holdfast/xen/network/netdev"
	"holdfast/xen/network/netprobe"
	"holdfast/xen/network/vlan"
)

// Package redirect tests the wire on real devices. These are the ones that some kernels lack.
func TestVLANsAndBonds(t *testing.T) {
	device := func(index int, name string, master, parent int) netlink.LinkAttrs {
		return netlink.LinkAttrs{Index: index, Name: name, MasterIndex: master, ParentIndex: parent, HardwareAddr: make(net.HardwareAddr, 6), NetNsID: -1}
	}
	vlans := func(text string) vlan.Set {
		set, err := vlan.Parse(text)
		require.NoError(t, err)
		return set
	}
	host := &topology{
		links: []netlink.Link{
			&netlink.Bridge{LinkAttrs: device(1, "br0", 0, 0), VlanFiltering: new(true), VlanDefaultPVID: new(uint16(1))},
			&netlink.Bond{LinkAttrs: device(2, "bond0", 1, 0)},
			&netlink.Device{LinkAttrs: device(3, "eth0", 2, 0)},
			&netlink.Device{LinkAttrs: device(4, "eth1", 1, 0)},
			&netlink.Vlan{LinkAttrs: device(5, "bond0.5", 0, 2)},
			&netlink.Dummy{LinkAttrs: device(6, "dummy0", 1, 0)},
		},
		ports:      map[int]netdev.Port{2: {VLANs: vlans("1p/30"), Forwarding: true}, 4: {VLANs: vlans("40")}, 6: {VLANs: vlans("50")}},
		management: 5,
	}
	in := func(id uint16) netprobe.NetworkID { return netprobe.NetworkID{Bridge: "br0", VLAN: id} }
	require.Equal(t, []segment{{id: in(1)}}, host.segments(NIC{Bridge: "br0"}))
	require.Equal(t, []segment{{id: in(30)}, {id: in(40), guestTag: 40}}, host.segments(NIC{Bridge: "br0", VLANs: vlans("30p/40")}))
	require.Equal(t, []segment{{id: in(30)}}, host.segments(NIC{Bridge: "br0", VLANs: vlans("30p/100-4000")}))

	require.Equal(t, []uplink{{lane: lane{2, 0}}}, host.uplinks(in(1)))
	require.Equal(t, []uplink{{lane: lane{2, 30}}}, host.uplinks(in(30)))
	require.Equal(t, []uplink{{lane: lane{4, 0}, standby: true}}, host.uplinks(in(40)))
	require.Empty(t, host.uplinks(in(50)))
	require.True(t, host.sharesManagement(host.uplinks(in(30))))
	require.False(t, host.sharesManagement(host.uplinks(in(40))))
}
