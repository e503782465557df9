package netdev

import (
	"errors"
	"fmt"
	"strings"
	"sync"

	"github.com/vishvananda/netlink"

	"holdfast/xen/network/vlan"
)

// TrunkAlias begins the alias of a bridge whose uplink gets the guests' VLANs from Holdfast. The uplink's name follows. The VLANs
// of any other uplink are the administrator's decision.
const TrunkAlias = "holdfast-trunk:"

// untaggedVLAN is the kernel's default for every port. A trunk that lacks it does so on purpose.
const untaggedVLAN = 1

// Trunk returns the name of the uplink to which Holdfast adds VLANs, if a device is a bridge with one. The device may be nil.
func Trunk(bridge netlink.Link) (name string, has bool) {
	if !FiltersVLANs(bridge) {
		return "", false
	}
	return strings.CutPrefix(bridge.Attrs().Alias, TrunkAlias)
}

// LackedByTrunk returns the tagged memberships that a trunk needs in order to carry some VLANs.
func LackedByTrunk(trunk Port, vlans vlan.Set) (lacked vlan.Set) {
	for _, m := range vlans {
		if _, has := trunk.VLANs.Find(m.ID); !has && m.ID != untaggedVLAN {
			lacked = append(lacked, vlan.Member{ID: m.ID})
		}
	}
	return lacked
}

// extending keeps an extension that fails from removing a VLAN on which another one relies.
var extending sync.Mutex

// ExtendTrunk makes the trunk of a bridge carry some VLANs too. It does nothing if the bridge has no trunk, or that is missing at
// present. A NIC may have room for few VLANs, so after an error it has none of the new ones.
func ExtendTrunk(bridge netlink.Link, vlans vlan.Set) error {
	name, has := Trunk(bridge)
	if !has || len(vlans) == 0 {
		return nil
	}
	extending.Lock()
	defer extending.Unlock()
	trunk, err := netlink.LinkByName(name)
	if errors.As(err, &netlink.LinkNotFoundError{}) || err == nil && trunk.Attrs().MasterIndex != bridge.Attrs().Index {
		return nil
	}
	if err == nil {
		err = extend(trunk, vlans)
	}
	if err != nil {
		return fmt.Errorf("add VLAN %v to the uplink %s, whose hardware filter may be full: %w", vlans, name, err)
	}
	return nil
}

func extend(trunk netlink.Link, vlans vlan.Set) error {
	ports, err := Ports()
	if err != nil {
		return err
	}
	runs := LackedByTrunk(ports[trunk.Attrs().Index], vlans).Ranges()
	for i, run := range runs {
		if err := netlink.BridgeVlanAddRange(trunk, run[0].ID, rangeEnd(run), false, false, false, true); err != nil {
			for _, added := range runs[:i+1] {
				// This fails for the last run if the kernel has added none of it.
				_ = netlink.BridgeVlanDelRange(trunk, added[0].ID, rangeEnd(added), false, false, false, true)
			}
			return err
		}
	}
	return nil
}
