package doctor

import (
	"crypto/rand"
	"net/netip"
	"testing"

	"github.com/stretchr/testify/require"

	"holdfast/xen/testbed/netns"
)

// routedFixture has the files of a fixture, and the kernel's routes.
type routedFixture struct{ fixture }

func (routedFixture) RouteMTU(from, to netip.Addr) int { return Linux().RouteMTU(from, to) }

func TestTheRouteLimitsTheMTU(t *testing.T) {
	netns.Need(t)
	name := "hf-" + rand.Text()
	inside := netns.Host(t, name)
	system := routedFixture{newFixture("sys/class/net/eth1/mtu=9000")}
	system.route = "eth1"
	after := func(commands string) [2]int {
		netns.Sh(t, "ip netns exec "+name+" sh -ec '"+commands+"'")
		var i netInterface
		inside(func() { i = readInterface(system, netip.MustParseAddr("10.1.1.1"), netip.MustParseAddr("10.1.1.2")) })
		return [2]int{i.MTU, i.DeviceMTU}
	}
	require.Equal(t, [2]int{9000, 0}, after("ip link add name eth1 up mtu 9000 type veth peer name other; ip address add 10.1.1.1/24 dev eth1"))
	require.Equal(t, [2]int{1500, 9000}, after("ip route change 10.1.1.0/24 dev eth1 mtu 1500"))
}
