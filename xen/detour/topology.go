package detour

import (
	"slices"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"holdfast/xen/internal/vlan"
	"holdfast/xen/netdev"
)

// Network is what a guest's card is connected to.
type Network struct {
	// Bridge is a Linux bridge, or one of Open vSwitch with the card's VLANs in xl's notation, such as br0.30.
	Bridge string
	// VLANs are those of the card if the bridge filters VLANs; none: the bridge's default.
	VLANs vlan.Set
}

// topology is how the host's devices were connected at one moment.
type topology struct {
	byName  map[string]netlink.Link
	byIndex map[int]netlink.Link
	uplinks map[int][]netlink.Link // by the index of their bridge
	ports   map[int]netdev.Port    // nil if no bridge filters VLANs
}

func readTopology() (topology, error) {
	links, err := netdev.List()
	var ports map[int]netdev.Port
	if err == nil && slices.ContainsFunc(links, netdev.FiltersVLANs) {
		ports, err = netdev.Ports()
	}
	return newTopology(links, ports), err
}

func newTopology(links []netlink.Link, ports map[int]netdev.Port) topology {
	t := topology{byName: map[string]netlink.Link{}, byIndex: map[int]netlink.Link{}, uplinks: map[int][]netlink.Link{}, ports: ports}
	for _, link := range links {
		a := link.Attrs()
		t.byName[a.Name], t.byIndex[a.Index] = link, link
		if a.MasterIndex != 0 && netdev.IsUplink(link) {
			t.uplinks[a.MasterIndex] = append(t.uplinks[a.MasterIndex], link)
		}
	}
	return t
}

// works reports whether none of some VLANs of a bridge has lost all its uplinks.
func (t topology) works(bridge netlink.Link, vlans vlan.Set) bool {
	uplinks := t.uplinks[bridge.Attrs().Index]
	if !netdev.FiltersVLANs(bridge) {
		return t.anyUp(uplinks)
	}
	if len(vlans) == 0 {
		vlans = netdev.DefaultVLANs(bridge)
	}
	for _, m := range vlans {
		carriers := slices.DeleteFunc(slices.Clone(uplinks), func(link netlink.Link) bool {
			_, carries := t.ports[link.Attrs().Index].VLANs.Find(m.ID)
			return !carries
		})
		if !t.anyUp(carriers) {
			return false
		}
	}
	return true
}

// anyUp reports whether one of some uplinks works. A network without any has only guests, and cannot fail.
func (t topology) anyUp(uplinks []netlink.Link) bool {
	return len(uplinks) == 0 || slices.ContainsFunc(uplinks, t.up)
}

// up reports whether an uplink works. A VLAN device has the carrier of its parent. If that is another bridge, any guest on it keeps the carrier on, so
// its uplinks decide. The kernel allows no cycle of devices.
func (t topology) up(uplink netlink.Link) bool {
	if uplink.Attrs().RawFlags&unix.IFF_LOWER_UP == 0 {
		return false
	}
	if device, is := uplink.(*netlink.Vlan); is && device.NetNsID < 0 { // else the parent is in another namespace
		if parent, is := t.byIndex[device.ParentIndex].(*netlink.Bridge); is {
			return t.works(parent, vlan.Access(uint16(device.VlanId)))
		}
	}
	return true
}
