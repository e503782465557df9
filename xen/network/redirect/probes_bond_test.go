package redirect

import (
	"os/exec"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"holdfast/xen/network/netprobe"
	"holdfast/xen/network/probewire"
	"holdfast/xen/testbed/netns"
	"holdfast/xen/testbed/ovstest"
)

func TestProbesOnOpenVSwitchBond(t *testing.T) {
	a := ovstest.Start(t, "hf-pa")
	b := cableForBond(t)
	a.AddBridge("br0")
	a.Sh("ovs-vsctl add-bond br0 bond0 eth0 eth1 bond_mode=balance-slb")
	enter := func(do func()) { a.Do(func() error { do(); return nil }) }
	startProbing(t, enter, b, probewire.NIC{Bridge: "br0"}).breakBondMembers()
}

// The switch chooses a member by the last bit of the source address, so all of b's usual probes take the same one.
func TestProbesOnStaticLinkAggregation(t *testing.T) {
	a := ovstest.Start(t, "hf-pa")
	b := cableForBond(t)
	a.AddBridge("br0")
	a.Sh("ovs-vsctl add-bond br0 bond0 eth0 eth1 bond_mode=balance-slb")
	netns.Sh(t, `ip -n hf-pb link set eth0 address 02:00:00:00:00:02
tc -n hf-pswitch qdisc add dev to-b clsact
tc -n hf-pswitch filter add dev to-b ingress protocol all u32 match u8 0 1 at -3 action mirred egress redirect dev to-a
tc -n hf-pswitch filter add dev to-b ingress protocol all u32 match u8 1 1 at -3 action mirred egress redirect dev to-a1`)
	enter := func(do func()) { a.Do(func() error { do(); return nil }) }
	startProbing(t, enter, b, probewire.NIC{Bridge: "br0"}).breakBondMembers()
}

func TestProbesOnLinuxBond(t *testing.T) {
	netns.Need(t)
	for _, mode := range []string{"balance-xor", "balance-alb"} {
		t.Run(mode, func(t *testing.T) {
			a := netns.Host(t, "hf-pa")
			output, err := exec.Command("ip", "-n", "hf-pa", "link", "add", "name", "uplink", "type", "bond", "mode", mode, "miimon", "100").CombinedOutput()
			if strings.Contains(string(output), "Unknown device type") {
				netns.Unsupported(t, "this kernel has no bonds")
			}
			require.NoError(t, err, "%s", output)
			b := cableForBond(t)
			netns.Sh(t, `for nic in eth0 eth1; do ip -n hf-pa link set $nic down; ip -n hf-pa link set $nic master uplink; done
ip -n hf-pa link add name br0 up type bridge; ip -n hf-pa link set uplink up master br0`)
			startProbing(t, a, b, probewire.NIC{Bridge: "br0"}).breakBondMembers()
		})
	}
}

// cableForBond connects eth0 and eth1 of host a to a switch. It returns host b, which has a bridge with one uplink.
func cableForBond(t *testing.T) (b func(func())) {
	b = netns.Host(t, "hf-pb")
	netns.Host(t, "hf-pswitch")
	netns.Sh(t, cableToSwitch+`cable a; cable b
ip -n hf-pswitch link add to-a1 up type veth peer name eth1 netns hf-pa; ip -n hf-pa link set eth1 up
ip -n hf-pswitch link add name sw up type bridge; ip -n hf-pswitch link add name void up type bridge
for port in a a1 b; do ip -n hf-pswitch link set to-$port master sw; done
ip -n hf-pb link add name br0 up type bridge; ip -n hf-pb link set eth0 master br0`)
	return b
}

func (p *probingPair) breakBondMembers() {
	p.await(netprobe.Works, "at first")
	p.awaitFailedMembers("at first")
	for _, directions := range []string{"ingress", "egress", "ingress egress"} {
		for port, member := range map[string]string{"a": "eth0", "a1": "eth1"} {
			undo := dropAtSwitch(p.t, port, directions)
			p.awaitFailedMembers(directions, member)
			undo()
			p.awaitFailedMembers("after the repair")
		}
	}
	dropAtSwitch(p.t, "a1", "ingress egress")
	p.awaitFailedMembers("with a carrier", "eth1")
	netns.Sh(p.t, "ip -n hf-pa link set eth1 down")
	p.awaitFailedMembers("the bond no longer uses it")
}

// awaitFailedMembers waits until a has reported just these for longer than it takes to find one. Nothing may be redirected meanwhile.
func (p *probingPair) awaitFailedMembers(why string, want ...string) {
	p.t.Helper()
	deadline := time.Now().Add(time.Minute)
	for steady := 0; steady < 50; {
		p.round()
		require.False(p.t, p.a.Bypass() || p.b.Bypass(), why)
		var failed []string
		for _, f := range p.a.Findings() {
			failed = append(failed, f.SilentMembers...)
		}
		steady++
		if !slices.Equal(want, failed) || len(p.b.Findings()) > 0 {
			steady = 0
		}
		require.True(p.t, time.Now().Before(deadline), "%s: a finds %v, and b %v", why, p.a.Findings(), p.b.Findings())
	}
}
