package dom0

import (
	"net"
	"testing"

	"github.com/stretchr/testify/assert"

	"holdfast/xen/hypervisor/xlcfg"
	"holdfast/xen/network/mirroring"
	"holdfast/xen/network/redirect"
	"holdfast/xen/network/tunnel"
	"holdfast/xen/testbed/netns"
)

func TestDisconnectedBridgeDoesNotForward(t *testing.T) {
	netns.Need(t)
	onHost := netns.Host(t, "hf-clone")
	prepare := func() {
		config, err := prepareDisconnected("vif = [ 'bridge=hf-disconnected,script=vif-route', 'script=vif-nat' ]")
		assert.NoError(t, err)
		assert.Equal(t, `vif = [ "script=vif-bridge,bridge=hf-disconnected", 'script=vif-nat' ]`, config)
	}
	const showPort = "bridge -n hf-clone link show dev vif1.0"
	onHost(prepare)
	netns.Sh(t, `ip -n hf-clone link add vif1.0 type veth peer name guest
		ip -n hf-clone link set guest up
		ip -n hf-clone link set vif1.0 master hf-disconnected up`)
	assert.Contains(t, netns.Sh(t, showPort), "state disabled")

	assert.Contains(t, netns.Sh(t, "ip -n hf-clone link set hf-disconnected up; ip -n hf-clone link show up type bridge"), "hf-disconnected")
	onHost(prepare)
	assert.NotContains(t, netns.Sh(t, "ip -n hf-clone link show up type bridge"), "hf-disconnected")
	assert.Contains(t, netns.Sh(t, showPort), "state disabled")
}

func TestDisconnectedNICIsNeitherRedirectedNorOverheard(t *testing.T) {
	netns.Need(t)
	onHost := netns.Host(t, "hf-clones")
	netns.Sh(t, `ip -n hf-clones link add hf-disconnected type bridge
		for n in 1 2; do
			ip -n hf-clones link add vif$n.0 type veth peer name guest$n
			ip -n hf-clones link set vif$n.0 master hf-disconnected up
		done`)
	receiver := mirroring.New(net.HardwareAddr{0, 0x16, 0x3e, 0, 0, 1})
	onHost(func() {
		way := tunnel.Tunnel{Number: 16, Here: net.IP{192, 0, 2, 1}, There: net.IP{192, 0, 2, 2}}
		assert.NoError(t, receiver.Stay("vif1.0"))
		assert.NoError(t, redirect.Lead("vif1.0", way))
		assert.NoError(t, redirect.Carry(xlcfg.Disconnected, way))
	})
	assert.Contains(t, netns.Sh(t, "ip -n hf-clones link show vif1.0"), "master hf-disconnected")
	assert.NotContains(t, netns.Sh(t, "ip -n hf-clones -details link show"), "vxlan")
	assert.Empty(t, netns.Sh(t, "ip netns exec hf-clones tail -n +2 /proc/net/packet"), "frames are captured")
	assert.NoError(t, receiver.Leave())
}
