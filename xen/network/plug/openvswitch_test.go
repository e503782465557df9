package plug

import (
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/vishvananda/netlink"

	"holdfast/xen/testbed/ovstest"
)

// Open vSwitch deletes an ordinary ingress qdisc when it starts, and leaves the one that has the plug's filter.
func TestEntranceSurvivesARestartOfOpenVSwitch(t *testing.T) {
	h := ovstest.Start(t, "hf-ovs-plug")
	h.AddBridge("sw0")
	h.Sh(`ip link add vif7.0 type veth peer name other
ovs-vsctl add-port sw0 vif7.0 -- add-port sw0 other
tc qdisc add dev other ingress`)
	h.Do(func() error {
		nic, err := netlink.LinkByName("vif7.0")
		if err != nil {
			return err
		}
		return netlink.QdiscAdd(ingress(nic))
	})
	h.Sh("tc filter add dev vif7.0 ingress prio 1 u32 match u32 0 0 action mirred egress redirect dev lo")
	h.Restart()
	h.Sh("ovs-vsctl set Interface vif7.0 ingress_policing_rate=1000")
	require.NotContains(t, h.Sh("tc qdisc show dev other"), "ingress")
	require.Contains(t, h.Sh("tc filter show dev vif7.0 ingress"), "mirred")
}
