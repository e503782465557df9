// Package cabling finds the NICs that connect two hosts directly, and gives them addresses as replication links.
//
//	both hosts Probe at the same time ─► Match compares what they heard ─► FreeSubnet ─► both hosts Assign
//
// A probe's frames hold nothing but a random label for each interface, and are never answered. The hosts exchange their labels over an
// authenticated connection. The package's only state is one ifupdown file for each link.
//
// Assign also lets a link's NIC receive jumbo frames. The daemon's MTUProber decides whether the host sends them.
package cabling

import (
	"errors"
	"net/netip"
	"slices"
)

// Host is a machine's network interfaces.
type Host struct {
	// Folder is where ifupdown reads further configuration files.
	Folder string
	// Kind is the netlink type of the interfaces that count as NICs: "device" for hardware.
	Kind string
}

// Report is the result of a probe.
type Report struct {
	Interfaces []Interface `json:"interfaces"`
	// Networks are those to which the host has an address or a route, apart from the default route.
	Networks []netip.Prefix `json:"networks"`
}

// Interface is one that took part in a probe.
type Interface struct {
	Name string `json:"name"`
	// Usable says that it is a NIC that is unused, or is a replication link already. Link and Address are set in the second case.
	Usable  bool         `json:"usable"`
	Link    string       `json:"link"`
	Address netip.Prefix `json:"address"`
	Label   string       `json:"label"`
	Heard   []string     `json:"heard"` // the labels that it received
}

// Cable is a direct connection.
type Cable struct{ Local, Remote Interface }

// Match returns the pairs of usable NICs that heard each other and no other interface of the two hosts. A NIC on the management
// network hears the management interfaces too.
func Match(local, remote Report) (cables []Cable) {
	all := slices.Concat(local.Interfaces, remote.Interfaces)
	hearsOnly := func(receiver, sender Interface) bool {
		for _, other := range all {
			if slices.Contains(receiver.Heard, other.Label) != (other.Label == sender.Label) {
				return false
			}
		}
		return true
	}
	for _, here := range local.Interfaces {
		for _, there := range remote.Interfaces {
			if here.Usable && there.Usable && hearsOnly(here, there) && hearsOnly(there, here) {
				cables = append(cables, Cable{here, there})
			}
		}
	}
	return cables
}

// Ranges are where links get their subnets. A private range could hide a network behind the default gateway. Link-local addresses are
// never routed, and management controllers use the lower ones. The range for benchmarks (RFC 2544) is for a host that has a route
// to all link-local addresses.
var Ranges = []netip.Prefix{netip.MustParsePrefix("169.254.208.0/20"), netip.MustParsePrefix("198.19.208.0/20")}

// FreeSubnet returns the first /24 in the IPv4 ranges that overlaps no used network.
func FreeSubnet(ranges, used []netip.Prefix) (netip.Prefix, error) {
	const bits = 24
	for _, within := range ranges {
		address := within.Addr().As4()
		for range 1 << (bits - within.Bits()) {
			if subnet := netip.PrefixFrom(netip.AddrFrom4(address), bits); !slices.ContainsFunc(used, subnet.Overlaps) {
				return subnet, nil
			}
			address[2]++
		}
	}
	return netip.Prefix{}, errors.New("the hosts already use all subnets that replication links get automatically")
}

// FreeAddress returns the first unused host address in a subnet, with the subnet's length.
func FreeAddress(subnet netip.Prefix, used []netip.Addr) (netip.Prefix, error) {
	for address := subnet.Masked().Addr().Next(); subnet.Contains(address.Next()); address = address.Next() {
		if !slices.Contains(used, address) {
			return netip.PrefixFrom(address, subnet.Bits()), nil
		}
	}
	return netip.Prefix{}, errors.New("the subnet " + subnet.Masked().String() + " has no free address")
}
