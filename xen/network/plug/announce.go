package plug

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"net"
	"slices"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"holdfast/xen/hypervisor/xlcfg"
	"holdfast/xen/network/netdev"
	"holdfast/xen/network/openvswitch"
	"holdfast/xen/network/vlan"
)

// reverseARP is a frame that asks nothing of anybody: switches see it and learn from which port its sender comes. QEMU
// announces guests that moved in the same way.
const reverseARP = 0x8035

// announcement returns the frame that a guest's NIC would send.
func announcement(guest net.HardwareAddr) []byte {
	frame := make([]byte, 60)
	copy(frame, []byte{0xff, 0xff, 0xff, 0xff, 0xff, 0xff})
	copy(frame[6:], guest)
	copy(frame[12:], []byte{reverseARP >> 8, reverseARP & 0xff, 0, 1, 8, 0, 6, 4, 0, 3}) // Ethernet, IPv4, "which address have I"
	copy(frame[22:], guest)
	copy(frame[32:], guest)
	return frame
}

// tagged returns a frame with an IEEE 802.1Q tag after its addresses.
func tagged(frame []byte, id uint16) []byte {
	const addressBytes = 12
	tag := binary.BigEndian.AppendUint32(nil, unix.ETH_P_8021Q<<16|uint32(id))
	return slices.Concat(frame[:addressBytes], tag, frame[addressBytes:])
}

// Announce tells the switches of the guest's network that the guest is here. It sends a frame with the guest's address
// into the bridge that the NIC belongs to, in each of the NIC's VLANs. Of very many VLANs, repeated calls take a few in turn.
func (p *Plug) Announce() error {
	p.announcer.mu.Lock()
	defer p.announcer.mu.Unlock()
	if err := p.announce(); err != nil {
		p.announcer.reset() // the next attempt inherits no socket and no device
		return fmt.Errorf("announce %s: %w", p.nic, err)
	}
	return nil
}

func (p *Plug) announce() error {
	a := &p.announcer
	if err := a.refresh(p.nic); err != nil {
		return err
	}
	nic, bridge, socket := a.nic, a.bridge, a.packets
	if bridge == nil || bridge.Attrs().Name == xlcfg.Disconnected || len(p.guest) != 6 {
		return nil // routed, disconnected, or without an address: there is no switch that could learn
	}
	if bridge.Type() == "openvswitch" {
		config, err := openvswitch.Read()
		if err != nil {
			return err
		}
		return config.Inject(nic.Attrs().Name, announcement(p.guest))
	}
	if netdev.FiltersVLANs(bridge) {
		return a.announceOnUplinks(p.guest)
	}
	a.schedules = nil // when the NIC returns from a redirection, the switches have to learn of all its VLANs at once
	return send(socket, bridge, announcement(p.guest))
}

// announceOnUplinks sends a frame where a bridge would flood it if it came from the NIC. The bridge's own device
// cannot send it: it has VLANs of its own, which are rarely the guest's.
func (a *announcer) announceOnUplinks(guest net.HardwareAddr) error {
	links, err := netdev.List()
	if err != nil {
		return err
	}
	ports, err := netdev.Ports()
	if err != nil {
		return err
	}
	nic := a.nic.Attrs()
	var used map[uint16]bool
	if len(ports[nic.Index].VLANs) > 2*vlansPerTurn {
		used, err = usedVLANs(a.nic, guest)
	}
	frame, earlier := announcement(guest), a.schedules
	a.schedules = map[int]*schedule{} // an uplink that stops forwarding starts anew
	for _, link := range links {
		index := link.Attrs().Index
		if link.Attrs().MasterIndex != nic.MasterIndex || !netdev.IsUplink(link) || !ports[index].Forwarding {
			continue
		}
		var carried vlan.Set
		for _, own := range ports[nic.Index].VLANs {
			if m, carries := ports[index].VLANs.Find(own.ID); carries {
				carried = append(carried, m)
			}
		}
		a.schedules[index] = cmp.Or(earlier[index], &schedule{})
		err = errors.Join(err, a.schedules[index].run(carried, ports[nic.Index].VLANs.PVID(), used, func(m vlan.Member) error {
			if m.Untagged {
				return send(a.packets, link, frame)
			}
			return send(a.packets, link, tagged(frame, m.ID))
		}))
	}
	return err
}

// usedVLANs returns those in which the bridge has recently seen a frame from the guest.
func usedVLANs(nic netlink.Link, guest net.HardwareAddr) (map[uint16]bool, error) {
	entries, err := netlink.NeighList(nic.Attrs().Index, unix.AF_BRIDGE)
	if errors.Is(err, netlink.ErrDumpInterrupted) { // what is missing has its turn with the unused ones
		err = nil
	}
	used := map[uint16]bool{}
	for _, entry := range entries {
		if bytes.Equal(entry.HardwareAddr, guest) {
			used[uint16(entry.Vlan)] = true
		}
	}
	return used, err
}

func send(socket int, device netlink.Link, frame []byte) error {
	return unix.Sendto(socket, frame, 0, &unix.SockaddrLinklayer{Ifindex: device.Attrs().Index, Halen: 6})
}
