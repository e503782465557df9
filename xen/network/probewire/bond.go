package probewire

import (
	"crypto/sha256"
	"slices"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"holdfast/xen/network/netprobe"
)

// memberAddress returns a locally administered address for the probes of a bond's member. The bridge may have taken the member's own,
// and use it on another member, so that the switch would see it flap between two ports. The bridge does not know the address, so guests
// may see the probes to it.
func memberAddress(own []byte) netprobe.MAC {
	sum := sha256.Sum256(own)
	sum[0] = 0x02
	return netprobe.MAC(sum[:])
}

func hasCarrier(a *netlink.LinkAttrs) bool { return a.RawFlags&unix.IFF_LOWER_UP != 0 }

func balancesWithoutLACP(link netlink.Link) bool {
	bond, is := link.(*netlink.Bond)
	if !is {
		return false
	}
	switch bond.Mode {
	case netlink.BOND_MODE_BALANCE_RR, netlink.BOND_MODE_BALANCE_XOR, netlink.BOND_MODE_BALANCE_TLB, netlink.BOND_MODE_BALANCE_ALB:
		return true
	}
	return false
}

func needsOrdinaryPorts(link netlink.Link) bool {
	bond, is := link.(*netlink.Bond)
	return is && (bond.Mode == netlink.BOND_MODE_BALANCE_TLB || bond.Mode == netlink.BOND_MODE_BALANCE_ALB)
}

// splitBond returns an uplink for each member, if the given one is a Linux bond that balances without LACP, or a VLAN of one.
// Otherwise it returns that uplink.
func (t *topology) splitBond(u uplink) (members []uplink) {
	bond, tag := t.numbered(u.device), u.tag
	if v, is := bond.(*netlink.Vlan); is && tag == 0 && v.VlanProtocol != netlink.VLAN_PROTOCOL_8021AD {
		bond, tag = t.numbered(v.ParentIndex), uint16(v.VlanId)
	}
	if !balancesWithoutLACP(bond) {
		return []uplink{u}
	}
	for _, link := range t.links {
		a := link.Attrs()
		state, is := a.Slave.(*netlink.BondSlave)
		if !is || a.MasterIndex != bond.Attrs().Index {
			continue
		}
		m := uplink{lane: lane{a.Index, tag}, source: memberAddress(state.PermHardwareAddr), standby: u.standby, bond: bond.Attrs().Name}
		m.ordinaryPort = needsOrdinaryPorts(bond)
		if hasCarrier(a) && state.MiiStatus == netlink.BondLinkUp {
			m.memberName = a.Name
		} else {
			m.givenUp = true // it still receives, because the switch may use it again before the topology is read again
		}
		members = append(members, m)
	}
	if len(members) == 0 {
		return []uplink{u}
	}
	return members
}

// bondMembers returns those among which a network's traffic is balanced.
func bondMembers(uplinks []uplink) (members []netprobe.BondMember) {
	used := slices.DeleteFunc(slices.Clone(uplinks), func(u uplink) bool { return u.standby })
	for _, u := range used {
		switch {
		case u.bond != used[0].bond:
			return nil // the partner may be behind this port instead
		case u.memberName != "":
			members = append(members, netprobe.BondMember{Name: u.memberName, Address: u.source, MayBeAggregated: !u.ordinaryPort})
		}
	}
	if len(members) < 2 {
		return nil
	}
	return members
}
