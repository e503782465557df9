package install

import (
	"cmp"
	"fmt"
	"strings"

	"holdfast/xen/machine/hostprep"
)

const bondDevice = "bond0"

// iface is a device in ifupdown's configuration. Its options are complete lines.
type iface struct {
	name, method, options string
}

func (i iface) String() string {
	return fmt.Sprintf("auto %s\niface %[1]s %s\n%s", i.name, cmp.Or(i.method, "inet manual"), i.options)
}

// stanza returns the management network's configuration for ifupdown. It is a stack of devices, of which the last has the address:
//
//	NIC or bond ──► bridge, on a host ──► VLAN device, if there is a VLAN
func (j *job) stanza() string {
	top := iface{name: j.nic.name}
	if len(j.bond) > 0 {
		top = j.bondIface()
	}
	var stanzas []string
	if j.isHost() {
		if len(j.bond) > 0 { // the bridge brings a plain NIC up by itself
			stanzas = append(stanzas, top.String())
		}
		top = j.bridgeIface(top.name)
	}
	if j.Network.VLAN != 0 {
		// A router on the untagged network would otherwise give the machine an address there too.
		top.options = fmt.Sprintf("\tpost-up sysctl -q -e -w net/ipv6/conf/%s/accept_ra=0\n", top.name) + top.options
		stanzas = append(stanzas, top.String())
		top = j.vlanIface(top.name)
	}
	return strings.Join(append(stanzas, j.withAddress(top).String()), "\n")
}

func (j *job) bondIface() iface {
	options := fmt.Sprintf("\tbond-slaves %s\n\tbond-mode %s\n\tbond-miimon 100\n", strings.Join(nicNames(j.bond), " "), j.Network.bondMode())
	if j.Network.bondMode() == bondLACP {
		options += "\tbond-lacp-rate 1\n" // the bond gives a silent member up after 3 s, and not after 90
	}
	if j.Network.Address == dhcp {
		options += "\thwaddress " + j.nic.mac + "\n" // the reservation must also hold if the first NIC is missing at boot
	}
	return iface{name: bondDevice, options: options}
}

func (j *job) bridgeIface(port string) iface {
	options := ""
	if vlan := j.Network.VLAN; vlan != 0 {
		options = fmt.Sprintf("\tpost-up bridge vlan add dev %s vid %d\n", port, vlan) +
			fmt.Sprintf("\tpost-up bridge vlan add dev %s vid %d self\n", hostprep.Bridge, vlan)
	}
	return iface{name: hostprep.Bridge, options: options + hostprep.BridgeOptions(port, nicNames(j.bond)...)}
}

func (j *job) vlanIface(parent string) iface {
	const maxNameBytes = 15
	vlan := j.Network.VLAN
	if name := fmt.Sprintf("%s.%d", parent, vlan); len(name) <= maxNameBytes {
		return iface{name: name} // ifupdown creates a device with such a name
	}
	name := fmt.Sprint("vlan", vlan)
	options := fmt.Sprintf("\tpre-up test -e /sys/class/net/%s || ip link add link %s name %[1]s type vlan id %[3]d\n", name, parent, vlan)
	return iface{name: name, options: options}
}

func (j *job) withAddress(device iface) iface {
	n := j.Network
	if n.Address == dhcp {
		// dhcpcd would identify itself with a DUID, for which Windows finds no reservation. 01 stands for Ethernet.
		return iface{device.name, "inet dhcp", "\tclient 01:" + j.nic.mac + "\n" + device.options}
	}
	method, options := "inet static", "\taddress "+n.Address+"\n"
	if strings.Contains(n.Address, ":") {
		method = "inet6 static"
	}
	if n.Gateway != "" {
		options += "\tgateway " + n.Gateway + "\n"
	}
	return iface{device.name, method, options + device.options}
}
