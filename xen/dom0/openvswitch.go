package dom0

import (
	"errors"
	"fmt"
	"slices"

	"github.com/vishvananda/netlink"

	"holdfast/xen/hypervisor"
	"holdfast/xen/hypervisor/xlcfg"
	"holdfast/xen/network/openvswitch"
)

// screenSwitch returns what is wrong with the bridge of a NIC on Open vSwitch, as a phrase that follows the NIC's name.
func screenSwitch(bridge string) error {
	config, err := openvswitch.Read()
	if err != nil {
		return fmt.Errorf("cannot be checked: %w", err)
	}
	network, found := config.Network(bridge)
	if !found {
		return fmt.Errorf("has the script vif-openvswitch, and %s is not a bridge of Open vSwitch, as in br0, br0.TAG or br0:TRUNK:TRUNK", bridge)
	}
	if why := config.Unsafe(network.Bridge); why != "" {
		return errors.New(why)
	}
	return nil
}

// bypassOn returns why the output of a guest would pass its plugs, as a clause, or nothing.
func bypassOn(config *openvswitch.Config, guest hypervisor.Definition) string {
	nics, _ := nicsOf(guest) // a guest whose configuration cannot be read does not start
	for _, nic := range nics {
		network, found := config.Network(nic.Bridge)
		if !found {
			continue
		}
		if why := config.Unsafe(network.Bridge); why != "" {
			return fmt.Sprintf("NIC %d %s", nic.ID, why)
		}
	}
	return ""
}

// inspectSwitchPort is inspectPort for a NIC that may be a port of Open vSwitch, and reports whether it is one.
func inspectSwitchPort(nic *hypervisor.AttachedNIC, name string) (is bool, err error) {
	guestNIC, err := netlink.LinkByName(name)
	if err != nil {
		return false, err
	}
	config, err := openvswitch.Read()
	if err != nil {
		return false, err
	}
	actual, is := config.NetworkOf(guestNIC.Attrs().Name)
	if !is {
		return false, nil
	}
	means := func(bridge string) bool {
		network, found := config.Network(bridge)
		return found && network.String() == actual.String()
	}
	if !means(nic.Bridge) {
		nic.Bridge = actual.String()
	}
	nic.DefaultBridge, nic.DefaultVLAN = means(xlcfg.NIC{}.WithDefaults(hostSettings()).Bridge), true

	qdiscs, err := netlink.QdiscList(guestNIC)
	switch mode := config.SpecialMode(guestNIC.Attrs().Name); {
	case mode != "":
		nic.Unsupported = fmt.Sprintf("has a port with vlan_mode=%s, which bridge= cannot describe. Clear that", mode)
	case slices.ContainsFunc(qdiscs, func(q netlink.Qdisc) bool { return q.Type() == "ingress" }): // the switch would delete it with the plug's filter
		nic.Unsupported = "has an ingress qdisc, as for ingress_policing_rate, where the network buffer has to go. Remove that, and use the NIC's rate="
	}
	return true, err
}
