package openvswitch

import (
	"cmp"
	"slices"
)

// Exit is a port with network devices, through which the frames of a VLAN leave the switch.
type Exit struct {
	Devices []string // several for a bond
	// ActiveMAC is the address of the only member that an active-backup bond uses. It is empty for other ports.
	ActiveMAC string
	Tag       int // that the frames have there; 0: none
	// BalancedWithoutLACP says that a bond uses each member that has a carrier.
	BalancedWithoutLACP bool
}

// Exits returns those of a VLAN of a bridge, also behind patch ports. VLAN 0 is that of untagged frames on a trunk.
func (c *Config) Exits(bridge string, vlan int) []Exit { return c.exits(bridge, vlan, nil) }

func (c *Config) exits(bridge string, vlan int, passed []string) (all []Exit) {
	passed = append(passed, bridge)
	for _, p := range c.ports {
		if p.bridge != bridge || !p.carries(vlan) {
			continue
		}
		exit := Exit{ActiveMAC: p.activeMAC, Tag: p.egressTag(vlan), BalancedWithoutLACP: p.balancedWithoutLACP}
		for _, i := range p.interfaces {
			switch i.kind {
			case "", "system":
				exit.Devices = append(exit.Devices, i.name)
			case "patch":
				peer, _ := c.find(i.peer)
				if peer == nil || slices.Contains(passed, peer.bridge) {
					continue
				}
				if behind := cmp.Or(exit.Tag, peer.nativeVLAN()); peer.carries(behind) {
					all = append(all, c.exits(peer.bridge, behind, passed)...)
				}
			}
		}
		if len(exit.Devices) > 0 {
			all = append(all, exit)
		}
	}
	return all
}

// nativeVLAN returns the VLAN of the frames that enter by a port without a tag.
func (p *port) nativeVLAN() int {
	if p.mode == "trunk" {
		return 0
	}
	return max(p.tag, 0)
}

func (p *port) egressTag(vlan int) int {
	if vlan == p.nativeVLAN() && p.mode != "native-tagged" {
		return 0
	}
	return vlan
}
