package probewire

import (
	"errors"
	"net/netip"
	"slices"
	"sync"

	"github.com/vishvananda/netlink"

	"holdfast/xen/network/netdev"
	"holdfast/xen/network/netprobe"
	"holdfast/xen/network/openvswitch"
)

// maxTrunk is the most VLANs of one NIC that are all probed. A longer list is a range of which the switches have only a part.
const maxTrunk = 16

// topology is how the host's devices were connected at one moment.
type topology struct {
	links      []netlink.Link
	ports      map[int]netdev.Port
	management int // the index of the device with that address, or 0
	vswitch    func() (openvswitch.Config, error)
}

func readTopology(vswitch func() (openvswitch.Config, error), management netip.Addr) (*topology, error) {
	links, linksErr := netdev.List()
	ports, portsErr := netdev.Ports()
	addresses, err := netlink.AddrList(nil, netlink.FAMILY_ALL)
	t := &topology{links: links, ports: ports, vswitch: sync.OnceValues(vswitch)}
	for _, a := range addresses {
		if a.IP.Equal(management.AsSlice()) {
			t.management = a.LinkIndex
		}
	}
	return t, errors.Join(linksErr, portsErr, err)
}

func (t *topology) find(matches func(*netlink.LinkAttrs) bool) netlink.Link {
	if i := slices.IndexFunc(t.links, func(link netlink.Link) bool { return matches(link.Attrs()) }); i >= 0 {
		return t.links[i]
	}
	return nil
}

func (t *topology) named(name string) netlink.Link {
	return t.find(func(a *netlink.LinkAttrs) bool { return a.Name == name })
}

func (t *topology) numbered(index int) netlink.Link {
	return t.find(func(a *netlink.LinkAttrs) bool { return a.Index == index })
}

// segment is one of the networks of a NIC.
type segment struct {
	id       netprobe.NetworkID
	guestTag uint16
	err      error
}

func (t *topology) segments(nic NIC) (all []segment) {
	bridge := t.named(nic.Bridge)
	if !netdev.IsLinuxBridge(bridge) {
		return t.switchSegments(nic)
	}
	if !netdev.FiltersVLANs(bridge) {
		return []segment{{id: netprobe.NetworkID{Bridge: nic.Bridge}}}
	}
	vlans := nic.VLANs
	if len(vlans) == 0 {
		vlans = netdev.DefaultVLANs(bridge)
	}
	for _, m := range vlans {
		id := netprobe.NetworkID{Bridge: nic.Bridge, VLAN: m.ID}
		if m.PVID {
			all = append(all, segment{id: id})
		} else if len(vlans) <= maxTrunk {
			all = append(all, segment{id: id, guestTag: m.ID})
		}
	}
	return all
}

func (t *topology) switchSegments(nic NIC) (all []segment) {
	config, err := t.vswitch()
	network, found := config.Network(nic.Bridge)
	if !found {
		if t.named(network.Bridge) == nil {
			err = nil // it is missing, whatever the switch would say
		}
		return []segment{{id: netprobe.NetworkID{Bridge: nic.Bridge}, err: err}}
	}
	vlans := network.VLANs()
	if len(vlans) > maxTrunk {
		vlans = vlans[:1]
	}
	for _, id := range vlans {
		s := segment{id: netprobe.NetworkID{Bridge: network.Bridge, VLAN: uint16(max(id, 0))}}
		if network.Tag == openvswitch.NoTag {
			s.guestTag = s.id.VLAN
		}
		all = append(all, s)
	}
	return all
}

// lane is one VLAN on the cable of a device.
type lane struct {
	device int
	tag    uint16 // 0: untagged
}

// uplink is where a network leaves the host.
type uplink struct {
	lane
	source  netprobe.MAC
	standby bool // the bridge does not use it at present

	// These are set for a member of a bond, whose source is a memberAddress.
	bond         string // tells that bond from the host's others
	memberName   string // while it is a netprobe.BondMember
	ordinaryPort bool   // the mode of its bond rules out a link aggregation
	givenUp      bool   // the bond sends nothing through it
}

// leadsOut reports whether other hosts may be behind a port. A dummy device only keeps a bridge for guests up.
func leadsOut(port netlink.Link) bool {
	return port != nil && netdev.IsUplink(port) && port.Type() != "dummy" && len(port.Attrs().HardwareAddr) == len(netprobe.MAC{})
}

func (t *topology) uplinks(id netprobe.NetworkID) (all []uplink) {
	bridge := t.named(id.Bridge)
	if !netdev.IsLinuxBridge(bridge) {
		return t.switchUplinks(id)
	}
	for _, link := range t.links {
		a := link.Attrs()
		if a.MasterIndex != bridge.Attrs().Index || !leadsOut(link) {
			continue
		}
		// The bridge keeps frames for a port's own address from the guests, and the switch has no new address to learn.
		u := uplink{lane: lane{device: a.Index}, source: netprobe.MAC(a.HardwareAddr), standby: !t.ports[a.Index].Forwarding}
		if netdev.FiltersVLANs(bridge) {
			m, carries := t.ports[a.Index].VLANs.Find(id.VLAN)
			if !carries {
				continue
			}
			if !m.Untagged {
				u.tag = m.ID
			}
		}
		all = append(all, t.splitBond(u)...)
	}
	return all
}

func (t *topology) switchUplinks(id netprobe.NetworkID) (all []uplink) {
	config, _ := t.vswitch() // switchSegments reports the error
	for _, exit := range config.Exits(id.Bridge, int(id.VLAN)) {
		// The configuration may be older than a failover of the bond, but the carrier is not.
		active := t.find(func(a *netlink.LinkAttrs) bool {
			return slices.Contains(exit.Devices, a.Name) && a.HardwareAddr.String() == exit.ActiveMAC && hasCarrier(a)
		})
		for _, name := range exit.Devices {
			link := t.named(name)
			if !leadsOut(link) {
				continue
			}
			a := link.Attrs()
			u := uplink{lane: lane{a.Index, uint16(exit.Tag)}, source: netprobe.MAC(a.HardwareAddr), standby: active != nil && link != active}
			if len(exit.Devices) > 1 {
				u.source, u.bond = memberAddress(a.HardwareAddr), exit.Devices[0]
			}
			if exit.BalancedWithoutLACP && hasCarrier(a) {
				u.memberName = name
			}
			all = append(all, t.splitBond(u)...)
		}
	}
	return all
}

func (t *topology) sharesManagement(uplinks []uplink) bool {
	management := t.below(t.management, nil)
	return slices.ContainsFunc(uplinks, func(u uplink) bool {
		return slices.ContainsFunc(t.below(u.device, nil), func(device int) bool { return slices.Contains(management, device) })
	})
}

// below appends a device to a list, and all through which its frames may leave the host.
func (t *topology) below(device int, list []int) []int {
	link := t.numbered(device)
	if link == nil || slices.Contains(list, device) {
		return list
	}
	list = append(list, device)
	switch link.Type() {
	case "vlan", "macvlan":
		return t.below(link.Attrs().ParentIndex, list)
	case "openvswitch", "tuntap": // an internal port of the kernel's datapath, or of that in userspace
		config, _ := t.vswitch()
		network, _ := config.NetworkOf(link.Attrs().Name)
		for _, u := range t.switchUplinks(netprobe.NetworkID{Bridge: network.Bridge, VLAN: uint16(max(network.Tag, 0))}) {
			list = t.below(u.device, list)
		}
		return list
	}
	for _, port := range t.links {
		if port.Attrs().MasterIndex == device && leadsOut(port) {
			list = t.below(port.Attrs().Index, list)
		}
	}
	return list
}
