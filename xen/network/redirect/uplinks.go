package redirect

import (
	"fmt"

	"github.com/vishvananda/netlink"

	"holdfast/xen/network/netdev"
)

// uplinkSet has the ports by which a network leaves the host.
type uplinkSet struct {
	present []netlink.Link // with or without a carrier
	missing []string       // they have vanished, were taken off the bridge, or are configured but absent
}

// guestOnly reports whether the network is not meant to leave the host. Such a network cannot fail.
func (u uplinkSet) guestOnly() bool { return len(u.present) == 0 && len(u.missing) == 0 }

// uplinksByVLAN returns the uplinks of each VLAN of a network.
func (l *Links) uplinksByVLAN(t topology, n Network) ([]uplinkSet, error) {
	if bridge := t.byName[n.Bridge]; netdev.IsLinuxBridge(bridge) {
		return t.bridgeUplinks(bridge, n.VLANs), nil
	}
	if lost := t.lostBridge(n.Bridge); !lost.guestOnly() {
		return []uplinkSet{lost}, nil
	}
	config, unread := l.switches.get()
	network, found := config.Network(n.Bridge)
	switch {
	case found:
		return t.switchUplinks(&config, network), nil
	case unread != nil && t.byName[network.Bridge] != nil: // a bridge of the switch has a device of its name
		return nil, fmt.Errorf("bridge %s: %w", n.Bridge, unread)
	}
	return nil, fmt.Errorf("there is no bridge %s", n.Bridge)
}

// lostBridge returns the former uplinks of a Linux bridge that was deleted under its guests. Without guests, it may have gone for good.
func (t topology) lostBridge(bridge string) (lost uplinkSet) {
	hasGuests := false
	for name, p := range t.known {
		switch {
		case p.Bridge != bridge || p.Switch != nil:
		case p.Uplink:
			lost.missing = append(lost.missing, name)
		default:
			hasGuests = true
		}
	}
	if !hasGuests {
		return uplinkSet{}
	}
	return lost
}
