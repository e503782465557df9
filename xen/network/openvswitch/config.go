package openvswitch

import (
	"cmp"
	"fmt"
	"slices"
)

// Config is the switch's configuration at one moment. The zero Config is that of a host without Open vSwitch.
type Config struct {
	offload   bool            // other_config:hw-offload
	userspace map[string]bool // has every bridge, and whether its datapath is outside the kernel
	ports     []*port
}

// port has one interface, or several if it is a bond.
type port struct {
	bridge     string
	tag        int
	trunks     []int
	mode       string // vlan_mode; empty: access with a tag, and trunk without
	fake       bool   // it stands for a VLAN of its bridge under a name of its own, as XenServer's networks do
	interfaces []iface

	// See Exit.
	activeMAC           string
	balancedWithoutLACP bool
}

type iface struct {
	name, kind  string
	peer        string // of a patch
	number      int    // in OpenFlow
	externalIDs dictionary
}

func (c *Config) find(device string) (*port, iface) {
	for _, p := range c.ports {
		if i := slices.IndexFunc(p.interfaces, func(i iface) bool { return i.name == device }); i >= 0 {
			return p, p.interfaces[i]
		}
	}
	return nil, iface{}
}

// Network returns what Xen's script would connect a NIC to, given its bridge=. found is false if the script would fail.
func (c *Config) Network(text string) (n Network, found bool) {
	if n, found = parseNetwork(text); !found {
		return Network{}, false
	}
	if p, _ := c.find(n.Bridge); p != nil && p.fake {
		if n.Bridge = p.bridge; n.Tag == NoTag {
			n.Tag = max(p.tag, 0)
		}
	}
	_, found = c.userspace[n.Bridge]
	return n, found
}

// NetworkOf returns the network in which a device is a port, even while it is suspended.
func (c *Config) NetworkOf(device string) (n Network, found bool) {
	p, _ := c.find(device)
	if p == nil {
		return Network{}, false
	}
	return Network{Bridge: p.bridge, Tag: p.tag, Trunks: p.trunks}, true
}

// ExternalIDs returns what other programs have noted about a device. Xen's script notes its guest.
func (c *Config) ExternalIDs(device string) map[string]string {
	_, i := c.find(device)
	return i.externalIDs
}

// AllDevices returns the network devices of all bridges, whether they exist or not.
func (c *Config) AllDevices() (names []string) {
	for _, p := range c.ports {
		for _, i := range p.interfaces {
			if i.kind == "" || i.kind == "system" {
				names = append(names, i.name)
			}
		}
	}
	return names
}

// SpecialMode returns the vlan_mode of a device's port if its Network does not imply that, and else nothing.
func (c *Config) SpecialMode(device string) string {
	if p, _ := c.find(device); p != nil && p.mode != p.defaultMode() {
		return p.mode
	}
	return ""
}

func (p *port) defaultMode() string {
	if p.tag == NoTag {
		return "trunk"
	}
	return "access"
}

// Unsafe returns why a plug cannot hold the output of a NIC on a bridge, as a phrase that follows the NIC's name, or nothing.
func (c *Config) Unsafe(bridge string) string {
	switch {
	case c.userspace[bridge]: // it reads packets from a socket, before traffic control sees them
		return fmt.Sprintf("is on %s, whose userspace datapath would bypass the network buffer. Use the kernel's datapath", bridge)
	case c.offload: // ovs-vswitchd then deletes other programs' filters whenever it configures a port
		return fmt.Sprintf("is on %s, and with hw-offload Open vSwitch would remove the network buffer. Turn that off", bridge)
	}
	return ""
}

// AnyUnsafe reports whether Unsafe objects to any bridge.
func (c *Config) AnyUnsafe() bool {
	for bridge := range c.userspace {
		if c.Unsafe(bridge) != "" {
			return true
		}
	}
	return false
}

// Devices returns the network devices that carry a VLAN of a bridge, or any VLAN for NoTag. The members of bonds are among them, and so
// are all devices of the bridges behind its patch ports.
func (c *Config) Devices(bridge string, vlan int) []string {
	return c.devices(bridge, vlan, map[string]bool{})
}

func (c *Config) devices(bridge string, vlan int, seen map[string]bool) (names []string) {
	seen[bridge] = true
	for _, p := range c.ports {
		if p.bridge != bridge || !p.carries(vlan) {
			continue
		}
		for _, i := range p.interfaces {
			switch i.kind {
			case "", "system":
				names = append(names, i.name)
			case "patch":
				if peer, _ := c.find(i.peer); peer != nil && !seen[peer.bridge] {
					names = append(names, c.devices(peer.bridge, NoTag, seen)...)
				}
			}
		}
	}
	return names
}

func (p *port) carries(vlan int) bool {
	mode := cmp.Or(p.mode, p.defaultMode())
	tagged, trunked := vlan == max(p.tag, 0), len(p.trunks) == 0 || slices.Contains(p.trunks, vlan)
	switch {
	case vlan == NoTag:
		return true
	case mode == "access" || mode == "dot1q-tunnel":
		return tagged
	case mode == "trunk":
		return trunked
	}
	return tagged || trunked // native-tagged and native-untagged
}
