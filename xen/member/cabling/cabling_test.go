package cabling

import (
	"context"
	"crypto/rand"
	"net/netip"
	"os"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"github.com/vishvananda/netlink"

	"holdfast/xen/testbed/netns"
)

// Both hosts have eth0 in their bridge and eth3 spare on the management network. eth1 and eth2 are cabled crosswise. eth4 is cabled
// too, but one of its ends is in use.
const wiring = `
ip -n $lan link add name switch up type bridge
port=0
for host in $a $b; do
	for nic in eth0 eth3; do
		port=$((port+1))
		ip -n $lan link add name port$port up master switch type veth peer name $nic netns $host
	done
	ip -n $host link add name xenbr0 up type bridge
	ip -n $host link set eth0 up master xenbr0
	ip -n $host address add 10.0.0.$port/24 dev xenbr0
done
ip -n $a link add name eth1 type veth peer name eth2 netns $b
ip -n $a link add name eth2 type veth peer name eth1 netns $b
ip -n $a link add name eth4 up type veth peer name eth4 netns $b
ip -n $a address add 169.254.208.9/24 dev eth4
ip -n $a route add 169.254.209.128/25 via 10.0.0.1
ip -n $a route add default via 10.0.0.1
`

func TestCablesAreFoundAndAssigned(t *testing.T) {
	netns.Need(t)
	id := "hf-" + rand.Text()
	inside := []func(func()){netns.Host(t, id+"a"), netns.Host(t, id+"b")}
	netns.Host(t, id+"lan")
	sh := func(text string) string { return netns.Sh(t, "a="+id+"a b="+id+"b lan="+id+"lan\n"+text) }
	sh(wiring)
	hosts := []Host{{t.TempDir(), "veth"}, {t.TempDir(), "veth"}}
	var reports [2]Report
	probe := func() (found []string) {
		ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second) // the kernel tells a bridge of a carrier within a second
		defer cancel()
		var both sync.WaitGroup
		for i, host := range hosts {
			both.Go(func() {
				var err error
				inside[i](func() { reports[i], err = host.Probe(ctx, nil) })
				assert.NoError(t, err)
			})
		}
		both.Wait()
		for _, c := range Match(reports[0], reports[1]) {
			found = append(found, c.Local.Link+":"+c.Local.Name+"-"+c.Remote.Name)
		}
		return found
	}
	assign := func(link string, end End) (err error) {
		inside[0](func() { err = hosts[0].Assign(link, end) })
		return err
	}

	require.ElementsMatch(t, []string{":eth1-eth2", ":eth2-eth1"}, probe())
	require.Contains(t, sh("ip -n $a link show eth3"), "<BROADCAST,MULTICAST>", "as before the probe")
	subnet, err := FreeSubnet(Ranges, reports[0].Networks)
	require.NoError(t, err)
	address, err := FreeAddress(subnet, nil)
	require.NoError(t, err)

	require.ErrorContains(t, assign("../a1", End{"eth1", address}), "no replication link")
	require.ErrorContains(t, assign("a1", End{"eth9", address}), "eth9")
	require.NoError(t, assign("a2", End{"eth1", netip.MustParsePrefix("169.254.220.1/24")}))
	require.NoError(t, assign("a1", End{"eth1", address}))
	require.NoFileExists(t, hosts[0].file("a2"))
	text, err := os.ReadFile(hosts[0].file("a1"))
	require.NoError(t, err)
	require.Contains(t, string(text), "\nauto eth1\niface eth1 inet static\n    address 169.254.210.1/24\n")
	require.ElementsMatch(t, []string{"a1:eth1-eth2", ":eth2-eth1"}, probe())
	require.Regexp(t, `^eth1\S* +\w+ +169.254.210.1/24\s*$`, sh("ip -n $a -4 -brief address show eth1 up"))

	require.NoError(t, assign("a1", End{}))
	require.NoFileExists(t, hosts[0].file("a1"))
	require.Empty(t, sh("ip -n $a -4 address show eth1"))
}

func TestNothingIsFree(t *testing.T) {
	_, err := FreeSubnet(Ranges, Ranges)
	require.Error(t, err)
	_, err = FreeAddress(netip.MustParsePrefix("10.1.1.1/30"), []netip.Addr{netip.MustParseAddr("10.1.1.1"), netip.MustParseAddr("10.1.1.2")})
	require.ErrorContains(t, err, "10.1.1.0/30")
}

func TestXenDevicesAreNotUsable(t *testing.T) {
	for bus, usable := range map[string]bool{"pci": true, "xen": false, "xen-backend": false} {
		device := &netlink.Device{LinkAttrs: netlink.LinkAttrs{Name: "enX1", ParentDevBus: bus}}
		assert.Equal(t, usable, Host{Kind: "device"}.describe(device, nil, nil, nil).Usable, bus)
	}
}
