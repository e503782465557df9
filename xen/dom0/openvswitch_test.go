package dom0

import (
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"holdfast/xen/hypervisor"
	"holdfast/xen/hypervisor/xlcfg"
	"holdfast/xen/network/redirect"
	"holdfast/xen/testbed/ovstest"
)

func TestScreenOnOpenVSwitch(t *testing.T) {
	h := ovstest.Start(t, "hf-ovs-screen")
	h.AddBridge("dpdk")
	h.Sh("ovs-vsctl --no-wait add-br sw0")
	screen := func(options string) error {
		return screenNIC(xlcfg.Config{"vif": {"script=vif-openvswitch," + options}}.NICs()[0], nil, kernel{})
	}
	require.NoError(t, screen("bridge=sw0.30"))
	require.ErrorContains(t, screen("bridge=sw1.30"), "sw1.30 is not a bridge of Open vSwitch")
	require.ErrorContains(t, screen("bridge=sw0,vlan=30"), "bridge=NAME.TAG")
	require.ErrorContains(t, screen("bridge=dpdk"), "userspace datapath")
}

func TestPortOnOpenVSwitchIsInspected(t *testing.T) {
	h := ovstest.Start(t, "hf-ovs-port")
	h.AddBridge("sw0")
	h.Sh("ip link add vif7.0 type veth peer name guest; ovs-vsctl add-br xapi1 sw0 30 -- add-port xapi1 vif7.0")
	inspect := func(change string) hypervisor.AttachedNIC {
		h.Sh(change)
		nic := hypervisor.AttachedNIC{Bridge: "xapi1"}
		h.Do(func() error {
			_, err := inspectSwitchPort(&nic, "vif7.0")
			return err
		})
		return nic
	}
	require.Equal(t, hypervisor.AttachedNIC{Bridge: "xapi1", DefaultVLAN: true}, inspect("true"))
	require.Equal(t, "sw0.40", inspect("ovs-vsctl set Port vif7.0 tag=40").Bridge)
	require.Contains(t, inspect("tc qdisc add dev vif7.0 ingress").Unsupported, "ingress_policing_rate")
	require.Contains(t, inspect("ovs-vsctl set Port vif7.0 vlan_mode=native-untagged").Unsupported, "vlan_mode=native-untagged")
}

func TestChangeOfTheDatapathIsNoticed(t *testing.T) {
	h := ovstest.Start(t, "hf-ovs-change")
	h.Sh("ovs-vsctl --no-wait add-br sw0 -- add-br sw1 -- add-br xapi1 sw0 30")
	host := &Dom0{}
	h.Do(func() error { host.links = redirect.Watch(); return nil })
	defer host.links.Close()
	bypass := func(bridge string) (cause string) {
		h.Do(func() error {
			result, err := host.RepairPorts()
			if result.Bypass != nil {
				cause = result.Bypass(hypervisor.Definition{Config: "vif = ['script=vif-openvswitch,bridge=" + bridge + "']"})
			}
			return err
		})
		return cause
	}
	await := func(bridge, cause string) {
		require.Eventually(t, func() bool { return strings.Contains(bypass(bridge), cause) }, time.Minute, 100*time.Millisecond)
	}
	require.Empty(t, bypass("sw0"))

	h.Sh("ovs-vsctl set Bridge sw0 datapath_type=netdev")
	await("sw0.30", "NIC 0 is on sw0, whose userspace datapath")
	require.Contains(t, bypass("xapi1"), "userspace datapath")
	require.Empty(t, bypass("sw1"))
	require.Empty(t, bypass("xenbr0"))

	h.Sh("ovs-vsctl --no-wait set Open_vSwitch . other_config:hw-offload=true")
	await("sw1", "hw-offload")

	h.Sh("ovs-vsctl --no-wait remove Open_vSwitch . other_config hw-offload -- set Bridge sw0 datapath_type=system")
	require.Eventually(t, func() bool { return bypass("sw0") == "" }, time.Minute, 100*time.Millisecond)
}
