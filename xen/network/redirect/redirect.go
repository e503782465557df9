// Package redirect leads a guest's traffic by way of the other host while this host's own way to the guest's network is broken.
//
//	             this host                            the other one
//	guest ─ card ─ bridge "hfN.Mb" ─ tunnel ═ A-link ═ tunnel ─ the guests' bridge ─ network
//
// The NIC leaves the bridge with the broken network for one of its own, so that no loop arises when that network works again. The kernel
// does all of it: nothing stops when the daemon does. What the guest says has passed its plug before.
//
// The NIC's own bridge passes frames as the guest sent them, tagged or not. Where the guests' bridge filters VLANs, the far end of the tunnel is a member
// of the NIC's VLANs in its place.
//
// On Open vSwitch the NIC's port is suspended meanwhile, and the far end is a port with the same tag or trunks.
//
// Links tells when a network is broken, and puts back the ports that a bridge has lost.
package redirect

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/vishvananda/netlink"

	"holdfast/xen/hypervisor/xlcfg"
	"holdfast/xen/network/netdev"
	"holdfast/xen/network/openvswitch"
	"holdfast/xen/network/tunnel"
	"holdfast/xen/network/vlan"
)

// own are the devices that belong to a NIC: its bridge and the tunnel's end. Their names begin as that of the NIC's plug does, which sweeps them away when the
// domain is gone.
func own(nic string) (bridge, tunnel string) {
	name := "hf" + strings.TrimSuffix(strings.TrimPrefix(nic, "vif"), "-emu")
	return name + "b", name + "t"
}

var ownBridgeName = regexp.MustCompile(`^hf\d+\.\d+b$`)

// isOwnBridge reports whether a device is a NIC's own bridge.
func isOwnBridge(device netlink.Link) bool { return ownBridgeName.MatchString(device.Attrs().Name) }

// Home returns the device of which a NIC is a port, and the NIC's VLANs if that filters them. For a NIC that is led elsewhere it returns those to which
// it will come back. The device is nil if there is none. For Open vSwitch it is the bridge's own device, without VLANs.
func Home(nic string) (bridge netlink.Link, vlans vlan.Set, err error) {
	link, err := netlink.LinkByName(nic)
	if err != nil {
		return nil, nil, err
	}
	if link.Attrs().MasterIndex == 0 {
		bridge, _ = switchOf(link) // it may be suspended; a routed NIC does not need the switch to answer
		return bridge, nil, nil
	}
	if bridge, err = netlink.LinkByIndex(link.Attrs().MasterIndex); err != nil {
		return nil, nil, err
	}
	if bridge.Type() == "openvswitch" {
		bridge, err = switchOf(link)
		return bridge, nil, err
	}
	if name, _ := own(nic); bridge.Attrs().Name == name {
		return remembered(bridge)
	}
	vlans, err = vlansOn(bridge, link)
	return bridge, vlans, err
}

// remember notes on a NIC's own bridge all that the way back needs, so that the kernel keeps it: the name of the bridge that the NIC leaves as an alias,
// and the NIC's VLANs as those of the bridge device, where they have no effect.
func remember(ownBridge, home netlink.Link, vlans vlan.Set) error {
	if netdev.FiltersVLANs(home) {
		if err := netdev.SetVLANs(ownBridge, vlans); err != nil {
			return err
		}
	}
	return netlink.LinkSetAlias(ownBridge, home.Attrs().Name)
}

// remembered returns what remember noted.
func remembered(ownBridge netlink.Link) (home netlink.Link, vlans vlan.Set, err error) {
	if home, err = netlink.LinkByName(ownBridge.Attrs().Alias); err != nil {
		return nil, nil, err
	}
	vlans, err = vlansOn(home, ownBridge)
	return home, vlans, err
}

// vlansOn returns the VLANs of a device if a bridge filters VLANs, and else none.
func vlansOn(bridge, device netlink.Link) (vlan.Set, error) {
	if !netdev.FiltersVLANs(bridge) {
		return nil, nil
	}
	ports, err := netdev.Ports()
	return ports[device.Attrs().Index].VLANs, err
}

// Lead leads a NIC's traffic through a tunnel. One that is there with other ends is replaced.
func Lead(nic string, t tunnel.Tunnel) error { return new(Links).Lead(nic, t) }

// Lead is like the function Lead, and also works for a NIC whose Linux bridge was deleted.
func (l *Links) Lead(nic string, t tunnel.Tunnel) error {
	moving.RLock()
	defer moving.RUnlock()
	if err := l.lead(nic, t); err != nil {
		return fmt.Errorf("redirect the traffic of %s through the other host: %w", nic, err)
	}
	return nil
}

// home is Home, with a stand-in for a Linux bridge that was deleted.
func (l *Links) home(nic string) (netlink.Link, vlan.Set, error) {
	link, err := netlink.LinkByName(nic)
	if err != nil {
		return nil, nil, err
	}
	l.mu.Lock()
	p := l.history.Ports[link.Attrs().Name]
	l.mu.Unlock()
	home, vlans, err := Home(nic)
	if home != nil && !p.Attaching || p.Index != link.Attrs().Index || p.Switch != nil {
		return home, vlans, err
	}
	if _, err := netlink.LinkByIndex(p.BridgeIndex); err == nil {
		return nil, nil, nil // somebody has taken the NIC off
	}
	filtered := p.OwnVLANs || len(p.VLANs) > 0
	standIn := &netlink.Bridge{LinkAttrs: netlink.LinkAttrs{Name: p.Bridge, MTU: p.MTU}, VlanFiltering: &filtered}
	return standIn, p.VLANs.set(), netdev.SetDormant(link, false) // a repair may have been interrupted
}

func (l *Links) lead(nic string, t tunnel.Tunnel) error {
	home, vlans, err := l.home(nic)
	if err != nil {
		return err
	}
	if home == nil {
		return errors.New("it belongs to no bridge")
	}
	if home.Attrs().Name == xlcfg.Disconnected {
		return nil // a bridge of its own would be up, and connect the guest to dom0
	}
	name, end := own(nic)
	ownBridge, err := netlink.LinkByName(name)
	if err != nil {
		attributes := netlink.NewLinkAttrs()
		attributes.Name, attributes.MTU = name, home.Attrs().MTU
		if err := netlink.LinkAdd(&netlink.Bridge{LinkAttrs: attributes}); err != nil {
			return err
		}
		if ownBridge, err = netlink.LinkByName(name); err != nil {
			return err
		}
	}
	if err := errors.Join(remember(ownBridge, home, vlans), netlink.LinkSetUp(ownBridge)); err != nil {
		return err
	}
	if _, _, err := t.Open(end, ownBridge); err != nil {
		return err
	}
	link, err := netlink.LinkByName(nic)
	if err == nil && !netdev.IsLinuxBridge(home) && link.Attrs().MasterIndex != ownBridge.Attrs().Index {
		err = openvswitch.Suspend(link.Attrs().Name)
	}
	if err != nil {
		return err
	}
	return netlink.LinkSetMaster(link, ownBridge)
}

// Back leads a NIC's traffic to this host's own network again. It does nothing if it goes there.
func Back(nic string) error {
	name, end := own(nic)
	ownBridge, err := netlink.LinkByName(name)
	if err != nil {
		return nil // there is no detour
	}
	moving.RLock()
	defer moving.RUnlock()
	err = back(nic, ownBridge)
	if err == nil {
		err = remove(end, name)
	}
	if err != nil {
		return fmt.Errorf("return the traffic of %s to this host's network: %w", nic, err)
	}
	return nil
}

// back makes the NIC, and the emulated one that belongs to it, a port of its old bridge.
func back(nic string, ownBridge netlink.Link) error {
	bridge, vlans, err := remembered(ownBridge)
	if err != nil {
		return err
	}
	if netdev.IsLinuxBridge(bridge) && !isUp(bridge) { // it may be new, and not filter VLANs yet
		return fmt.Errorf("the bridge %s is down", bridge.Attrs().Name)
	}
	if loses, err := losesVLANs(ownBridge, bridge); loses || err != nil {
		return err // the NIC is left without a bridge, which Repair reports and ends when it can
	}
	nic = strings.TrimSuffix(nic, "-emu")
	for _, name := range []string{nic, nic + "-emu"} {
		link, err := netlink.LinkByName(name)
		if err != nil {
			continue // the guest has no such NIC
		}
		if !netdev.IsLinuxBridge(bridge) {
			if err := resume(link, ownBridge); err != nil {
				return err
			}
			continue
		}
		if link.Attrs().MasterIndex == ownBridge.Attrs().Index {
			if err := netlink.LinkSetMaster(link, bridge); err != nil {
				return err
			}
		}
		if netdev.FiltersVLANs(bridge) { // also for a NIC that is back: an earlier attempt may have ended here
			if err := netdev.SetVLANs(link, vlans); err != nil {
				return err
			}
		}
	}
	return nil
}

// losesVLANs reports whether a redirected NIC has VLANs that its Linux bridge no longer keeps apart.
func losesVLANs(ownBridge, home netlink.Link) (bool, error) {
	if !netdev.IsLinuxBridge(home) || netdev.FiltersVLANs(home) {
		return false, nil
	}
	const kernelDefault = 1 // the NIC's own bridge has this VLAN if remember has noted none
	ports, err := netdev.Ports()
	return slices.ContainsFunc(ports[ownBridge.Attrs().Index].VLANs, func(m vlan.Member) bool { return m.ID != kernelDefault }), err
}

// remove takes devices away, if they are there.
func remove(names ...string) error {
	var failures []error
	for _, name := range names {
		if link, err := netlink.LinkByName(name); err == nil {
			failures = append(failures, netlink.LinkDel(link))
		}
	}
	return errors.Join(failures...)
}

// carried is the name of the other end of a tunnel, on the host that carries the traffic.
func carried(number uint32) string { return fmt.Sprintf(carriers, number) }

const carriers = "hfx%d"

// tunnelOf is the reverse of carried. It returns 0 for any other name.
func tunnelOf(name string) (number uint32) {
	_, _ = fmt.Sscanf(name, carriers, &number)
	return number
}

// Carried returns the numbers of the tunnels whose traffic this host carries.
func Carried() (map[uint32]bool, error) {
	links, err := netdev.List()
	if err != nil {
		return nil, fmt.Errorf("list the guests whose traffic this host forwards: %w", err)
	}
	numbers := map[uint32]bool{}
	for _, link := range links {
		var number uint32
		if _, err := fmt.Sscanf(link.Attrs().Name, carriers, &number); err == nil {
			numbers[number] = true
		}
	}
	return numbers, nil
}

// Carry attaches the other end of a tunnel to a bridge of this host, which carries the traffic from then on.
func Carry(bridge string, t tunnel.Tunnel) error { return CarryOn(Network{Bridge: bridge}, t) }

// CarryOn is like Carry, for a NIC that may have VLANs.
func CarryOn(n Network, t tunnel.Tunnel) error {
	if n.Bridge == xlcfg.Disconnected {
		return nil
	}
	var end netlink.Link
	bridge, err := netlink.LinkByName(n.Bridge)
	switch {
	case netdev.IsLinuxBridge(bridge):
		end, _, err = t.Open(carried(t.Number), bridge)
	case err == nil || errors.As(err, &netlink.LinkNotFoundError{}):
		err = carryOnSwitch(n.Bridge, t)
	}
	if err == nil && len(n.VLANs) > 0 && netdev.FiltersVLANs(bridge) {
		if err = netdev.SetVLANs(end, n.VLANs); err != nil {
			err = errors.Join(err, netlink.LinkDel(end)) // it would lead into the default VLAN
		} else {
			err = netdev.ExtendTrunk(bridge, n.VLANs)
		}
	}
	if err != nil {
		return fmt.Errorf("forward a guest's traffic on bridge %s: %w", n.Bridge, err)
	}
	return nil
}

// Drop ends Carry.
func Drop(number uint32) error {
	name := carried(number)
	end, err := netlink.LinkByName(name)
	if err != nil {
		return nil // nothing is carried
	}
	master, _ := netlink.LinkByIndex(end.Attrs().MasterIndex)
	if err := netlink.LinkDel(end); err != nil || netdev.IsLinuxBridge(master) {
		return err
	}
	return openvswitch.Forget(name)
}
