package setup

import (
	"net/netip"
	"slices"

	"holdfast/xen/member"
	"holdfast/xen/member/cabling"
)

// link is a replication link between the joining host, which has the local end, and its sponsor.
type link struct {
	Name   string      `json:"name"`
	Local  cabling.End `json:"local"`
	Remote cabling.End `json:"remote"`
}

// planLinks makes links of the cables to a sponsor. Its existing links stay as they are. A cable becomes a new link only under a name
// that no member uses, because all members that have a link expect to reach each other on it.
func planLinks(ranges []netip.Prefix, local cabling.Report, sponsor survey) ([]link, error) {
	networks := slices.Concat(local.Networks, sponsor.Cabling.Networks)
	for _, addresses := range sponsor.Addresses {
		for _, address := range addresses {
			networks = append(networks, netip.PrefixFrom(address, address.BitLen()))
		}
	}
	links, cables := []link{}, cabling.Match(local, sponsor.Cabling)
	for _, name := range cabling.Links {
		at := slices.IndexFunc(cables, func(c cabling.Cable) bool { return c.Remote.Link == name })
		if at < 0 && len(sponsor.Addresses[name]) == 0 {
			at = slices.IndexFunc(cables, func(c cabling.Cable) bool { return c.Remote.Link == "" })
		}
		if at < 0 {
			continue
		}
		cable := cables[at]
		cables = slices.Delete(cables, at, at+1)
		remote := cabling.End{NIC: cable.Remote.Name, Address: cable.Remote.Address}
		if cable.Remote.Link == "" {
			subnet, err := cabling.FreeSubnet(ranges, networks)
			if err != nil {
				return nil, err
			}
			networks = append(networks, subnet)
			remote.Address = netip.PrefixFrom(subnet.Addr().Next(), subnet.Bits())
		}
		address, err := cabling.FreeAddress(remote.Address, append(sponsor.Addresses[name], remote.Address.Addr()))
		if err != nil {
			return nil, err
		}
		links = append(links, link{Name: name, Local: cabling.End{NIC: cable.Local.Name, Address: address}, Remote: remote})
	}
	return links, nil
}

func linkAddresses(n member.Network) map[string]string {
	return map[string]string{"a1": n.A1, "a2": n.A2}
}

// assign configures this machine's end of a link, and notes it in network.
func (s *service) assign(network *member.Network, name string, end cabling.End) error {
	address := ""
	if end.Address.IsValid() {
		address = end.Address.Addr().String()
	}
	switch name {
	case "a1":
		network.A1 = address
	case "a2":
		network.A2 = address
	}
	return s.System.Assign(name, end)
}
