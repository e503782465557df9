package setup

import (
	"fmt"
	"net/netip"
	"testing"

	"github.com/stretchr/testify/require"

	"holdfast/xen/member/cabling"
)

func TestPlanLinks(t *testing.T) {
	prefix, address := netip.MustParsePrefix, netip.MustParseAddr
	for name, c := range map[string]struct {
		cables []cabling.Interface // the sponsor's ends
		used   map[string][]netip.Addr
		route  netip.Prefix
		want   []string
	}{
		"none":  {},
		"one":   {cables: make([]cabling.Interface, 1), want: []string{"a1 eth0 169.254.208.2/24"}},
		"three": {cables: make([]cabling.Interface, 3), want: []string{"a1 eth0 169.254.208.2/24", "a2 eth1 169.254.209.2/24"}},
		"a route is in the way": {
			cables: make([]cabling.Interface, 1), route: prefix("169.254.0.0/16"), want: []string{"a1 eth0 198.19.208.2/24"},
		},
		"the sponsor has one link": {
			cables: []cabling.Interface{{}, {Link: "a1", Address: prefix("10.1.1.2/30")}},
			want:   []string{"a1 eth1 10.1.1.1/30", "a2 eth0 169.254.208.2/24"},
		},
		"other hosts have a1": {
			cables: make([]cabling.Interface, 2), used: map[string][]netip.Addr{"a1": {address("169.254.208.7")}},
			want: []string{"a2 eth0 169.254.209.2/24"},
		},
	} {
		local, sponsor := cabling.Report{Networks: []netip.Prefix{c.route}}, survey{Addresses: c.used}
		for i, there := range c.cables {
			nic := fmt.Sprint("eth", i)
			there.Usable, there.Label, there.Heard = true, "remote "+nic, []string{nic}
			sponsor.Cabling.Interfaces = append(sponsor.Cabling.Interfaces, there)
			local.Interfaces = append(local.Interfaces, cabling.Interface{Name: nic, Usable: true, Label: nic, Heard: []string{there.Label}})
		}
		links, err := planLinks(cabling.Ranges, local, sponsor)
		require.NoError(t, err, name)
		var got []string
		for _, l := range links {
			got = append(got, fmt.Sprint(l.Name, " ", l.Local.NIC, " ", l.Local.Address))
			require.Equal(t, l.Local.Address.Masked(), l.Remote.Address.Masked(), name)
		}
		require.Equal(t, c.want, got, name)
	}
}
