// Package detour leads a guest's traffic by way of the other host while this host's own way to the guest's network is broken.
//
//	             this host                            the other one
//	guest ─ card ─ bridge "hfN.Mb" ─ tunnel ═ A-link ═ tunnel ─ the guests' bridge ─ network
//
// The card leaves the bridge with the broken network for one of its own, so that no loop arises when that network works again. The kernel
// does all of it: nothing stops when the daemon does. What the guest says has passed its plug before.
package detour

import (
	"errors"
	"fmt"
	"strings"

	"github.com/vishvananda/netlink"

	"holdfast/xen/netdev"
	"holdfast/xen/tunnel"
)

// own are the devices that belong to a card: its bridge and the tunnel's end. Their names begin as that of the card's plug does, which sweeps them away when the
// domain is gone.
func own(card string) (bridge, tunnel string) {
	name := "hf" + strings.TrimSuffix(strings.TrimPrefix(card, "vif"), "-emu")
	return name + "b", name + "t"
}

// outward reports whether a port of a bridge leads out of the host, and not to a guest.
func outward(link netlink.Link) bool {
	name := link.Attrs().Name
	for _, guest := range []string{"vif", "tap", "hf", "vnet"} {
		if strings.HasPrefix(name, guest) {
			return false
		}
	}
	return true
}

// home returns the bridge to which a card belongs, also while it is led elsewhere; empty: to none.
func home(card string) (string, error) {
	link, err := netlink.LinkByName(card)
	if err != nil || link.Attrs().MasterIndex == 0 {
		return "", err
	}
	master, err := netlink.LinkByIndex(link.Attrs().MasterIndex)
	if err != nil {
		return "", err
	}
	if bridge, _ := own(card); master.Attrs().Name == bridge {
		return master.Attrs().Alias, nil
	}
	return master.Attrs().Name, nil
}

// Lead leads a card's traffic through a tunnel. One that is there with other ends is replaced.
func Lead(card string, t tunnel.Tunnel) error {
	if err := lead(card, t); err != nil {
		return fmt.Errorf("lead the traffic of %s over the other host: %w", card, err)
	}
	return nil
}

func lead(card string, t tunnel.Tunnel) error {
	bridge, err := home(card)
	if err != nil {
		return err
	}
	if bridge == "" {
		return errors.New("it belongs to no bridge")
	}
	name, end := own(card)
	detour, err := netlink.LinkByName(name)
	if err != nil {
		from, err := netlink.LinkByName(bridge)
		if err != nil {
			return err
		}
		attributes := netlink.NewLinkAttrs()
		attributes.Name, attributes.MTU = name, from.Attrs().MTU
		if err := netlink.LinkAdd(&netlink.Bridge{LinkAttrs: attributes}); err != nil {
			return err
		}
		if detour, err = netlink.LinkByName(name); err != nil {
			return err
		}
	}
	// The name of the bridge that it left is all that the way back needs, and the kernel keeps it.
	if err := errors.Join(netlink.LinkSetAlias(detour, bridge), netlink.LinkSetUp(detour)); err != nil {
		return err
	}
	if _, _, err := t.Open(end, detour); err != nil {
		return err
	}
	link, err := netlink.LinkByName(card)
	if err != nil {
		return err
	}
	return netlink.LinkSetMaster(link, detour)
}

// Back leads a card's traffic to this host's own network again. It does nothing if it goes there.
func Back(card string) error {
	name, end := own(card)
	detour, err := netlink.LinkByName(name)
	if err != nil {
		return nil // there is no detour
	}
	err = back(card, detour)
	if err == nil {
		err = remove(end, name)
	}
	if err != nil {
		return fmt.Errorf("lead the traffic of %s to this host's own network: %w", card, err)
	}
	return nil
}

// back makes the card, and the emulated one that belongs to it, a port of its old bridge.
func back(card string, detour netlink.Link) error {
	bridge, err := netlink.LinkByName(detour.Attrs().Alias)
	if err != nil {
		return err
	}
	card = strings.TrimSuffix(card, "-emu")
	for _, name := range []string{card, card + "-emu"} {
		link, err := netlink.LinkByName(name)
		if err != nil || link.Attrs().MasterIndex != detour.Attrs().Index {
			continue // the guest has no such card, or it is back
		}
		if err := netlink.LinkSetMaster(link, bridge); err != nil {
			return err
		}
	}
	return nil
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

// Carried returns the numbers of the tunnels whose traffic this host carries.
func Carried() (map[uint32]bool, error) {
	links, err := netdev.List()
	if err != nil {
		return nil, fmt.Errorf("see whose traffic this host carries: %w", err)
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
func Carry(bridge string, t tunnel.Tunnel) error {
	link, err := netlink.LinkByName(bridge)
	if err == nil {
		_, _, err = t.Open(carried(t.Number), link)
	}
	if err != nil {
		return fmt.Errorf("carry a guest's traffic on bridge %s: %w", bridge, err)
	}
	return nil
}

// Drop ends Carry.
func Drop(number uint32) error { return remove(carried(number)) }
