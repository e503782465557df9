package redirect

import (
	"slices"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"holdfast/xen/network/netdev"
	"holdfast/xen/network/vlan"
)

// Network is what a guest's NIC is connected to.
type Network struct {
	// Bridge is a Linux bridge, or one of Open vSwitch with the NIC's VLANs in xl's notation, such as br0.30.
	Bridge string
	// VLANs are those of the NIC if the bridge filters VLANs; none: the bridge's default.
	VLANs vlan.Set
}

// topology is how the host's devices were connected at one moment.
type topology struct {
	byName  map[string]netlink.Link
	byIndex map[int]netlink.Link
	uplinks map[int][]netlink.Link // by the index of their bridge
	ports   map[int]netdev.Port    // by the index of their device
	known   map[string]port        // see history
	version int                    // counts how often the devices were listed
}

func readTopology() (topology, error) {
	links, err := netdev.List()
	var ports map[int]netdev.Port
	if err == nil {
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
	return t.allUp(t.bridgeUplinks(bridge, vlans))
}

// bridgeUplinks returns the uplinks of each of some VLANs of a Linux bridge.
func (t topology) bridgeUplinks(bridge netlink.Link, vlans vlan.Set) (byVLAN []uplinkSet) {
	all := uplinkSet{present: t.uplinks[bridge.Attrs().Index]}
	for name, p := range t.known {
		if p.Bridge == bridge.Attrs().Name && t.lacks(name, p) {
			all.missing = append(all.missing, name)
		}
	}
	if !netdev.FiltersVLANs(bridge) {
		return []uplinkSet{all}
	}
	if len(vlans) == 0 {
		vlans = netdev.DefaultVLANs(bridge)
	}
	for _, m := range vlans {
		present := slices.DeleteFunc(slices.Clone(all.present), func(link netlink.Link) bool {
			_, carries := t.ports[link.Attrs().Index].VLANs.Find(m.ID)
			return !carries
		})
		missing := slices.DeleteFunc(slices.Clone(all.missing), func(name string) bool { return !t.known[name].carries(m.ID) })
		byVLAN = append(byVLAN, uplinkSet{present, missing})
	}
	return byVLAN
}

// allUp reports whether each VLAN has an uplink that works, or is only for guests.
func (t topology) allUp(byVLAN []uplinkSet) bool {
	for _, u := range byVLAN {
		if !u.guestOnly() && !slices.ContainsFunc(u.present, t.up) {
			return false
		}
	}
	return true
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
