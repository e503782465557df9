package redirect

import (
	"net"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"holdfast/xen/network/netdev"
	"holdfast/xen/network/vlan"
)

func TestWhichNetworksWork(t *testing.T) {
	device := func(index int, name string, master int, carrier bool) netlink.LinkAttrs {
		a := netlink.LinkAttrs{Index: index, Name: name, MasterIndex: master, NetNsID: -1}
		if carrier {
			a.RawFlags = unix.IFF_LOWER_UP
		}
		return a
	}
	onTrunk := func(index int, name string, master, id int) netlink.Link {
		v := &netlink.Vlan{LinkAttrs: device(index, name, master, true), VlanId: id}
		v.ParentIndex = 1
		return v
	}
	renamed := device(7, "web0", 5, true)
	renamed.HardwareAddr = net.HardwareAddr{0xfe, 0xff, 0xff, 0xff, 0xff, 0xff}
	filtering, defaultPVID := true, uint16(1)
	topology := newTopology([]netlink.Link{
		&netlink.Bridge{LinkAttrs: device(1, "trunk", 0, true), VlanFiltering: &filtering, VlanDefaultPVID: &defaultPVID},
		&netlink.Device{LinkAttrs: device(2, "eth0", 1, true)},
		&netlink.Device{LinkAttrs: device(3, "eth1", 1, false)},
		&netlink.Bridge{LinkAttrs: device(5, "plain", 0, true)},
		&netlink.Device{LinkAttrs: device(6, "eth2", 5, false)},
		&netlink.Device{LinkAttrs: renamed},
		&netlink.Bridge{LinkAttrs: device(8, "br10", 0, true)}, onTrunk(9, "trunk.10", 8, 10),
		&netlink.Bridge{LinkAttrs: device(10, "br20", 0, true)}, onTrunk(11, "trunk.20", 10, 20),
	}, map[int]netdev.Port{2: {VLANs: vlan.Set{{ID: 10}}}, 3: {VLANs: vlan.Set{{ID: 1}, {ID: 10}, {ID: 20}}}})

	for _, c := range []struct {
		why, bridge, vlans string
		want               bool
	}{
		{"one of its two uplinks works", "trunk", "10", true},
		{"the uplink that works has another VLAN", "trunk", "20", false},
		{"one of two VLANs is cut off", "trunk", "10p/20", false},
		{"the default VLAN is cut off", "trunk", "", false},
		{"a VLAN of guests only", "trunk", "30", true},
		{"a guest with a vifname is no uplink", "plain", "", false},
		{"on a VLAN of the trunk that works", "br10", "", true},
		{"on a VLAN of the trunk that is cut off", "br20", "", false},
	} {
		vlans, err := vlan.Parse(c.vlans)
		require.NoError(t, err)
		require.Equal(t, c.want, topology.works(topology.byName[c.bridge], vlans), c.why)
	}
}
