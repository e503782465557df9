package mirroring

import (
	"encoding/binary"
	"fmt"
	"slices"

	"github.com/vishvananda/netlink"
	"golang.org/x/net/bpf"
	"golang.org/x/sys/unix"

	"holdfast/xen/hypervisor/xlcfg"
	"holdfast/xen/network/netdev"
)

// Stay listens at the door until a guest that goes on here has connected its NIC. Its bridge drops what comes for it then, and its clients would wait until their
// network stacks repeat that: each time twice as long as before.
func (e *Receiver) Stay(nic string) error {
	link, err := netlink.LinkByName(nic)
	if err != nil {
		return fmt.Errorf("capture packets for %s: %w", nic, err)
	}
	return e.stay(link)
}

// Leave ends Stay, and forgets what came: the guest remains on its host.
func (e *Receiver) Leave() (err error) {
	if e.bridge >= 0 {
		err = unix.Close(e.bridge)
	}
	e.bridge, e.ports = -1, nil
	return err
}

func (e *Receiver) stay(nic netlink.Link) error {
	bridge := nic.Attrs().MasterIndex
	if e.bridge >= 0 || bridge == 0 {
		return nil // it does already, or the NIC is routed
	}
	links, err := netdev.List()
	if err != nil {
		return fmt.Errorf("list the bridge ports that can reach a guest: %w", err)
	}
	if !slices.ContainsFunc(links, func(l netlink.Link) bool { return l.Attrs().Index == bridge && netdev.IsLinuxBridge(l) }) {
		return nil // all bridges and VLANs of Open vSwitch have one master, so frames of other networks would reach the guest
	}
	if slices.ContainsFunc(links, func(l netlink.Link) bool { return l.Attrs().Index == bridge && l.Attrs().Name == xlcfg.Disconnected }) {
		return nil // its ports must not hear each other
	}
	// Only untagged frames are kept, and where the bridge filters VLANs those belong to the PVID of the port by which they come.
	var ports map[int]netdev.Port
	if slices.ContainsFunc(links, func(l netlink.Link) bool { return l.Attrs().Index == bridge && netdev.FiltersVLANs(l) }) {
		if ports, err = netdev.Ports(); err != nil {
			return fmt.Errorf("list the bridge ports that can reach a guest: %w", err)
		}
	}
	own := ports[nic.Attrs().Index].VLANs.PVID()
	for _, l := range links {
		if a := l.Attrs(); a.MasterIndex == bridge && a.Index != nic.Attrs().Index && ports[a.Index].VLANs.PVID() == own {
			e.ports = append(e.ports, a.Index)
		}
	}
	if e.bridge, err = open(0, toGuest(e.guest), room); err != nil {
		return fmt.Errorf("capture packets for a guest that is not connected yet: %w", err)
	}
	return nil
}

// arrived takes what came to the ports of the guest's bridge.
func (e *Receiver) arrived() {
	e.take(e.bridge, func(_ []byte, device int) bool { return slices.Contains(e.ports, device) })
}

// Where a frame has what the filter looks at, and what it finds there.
const (
	atAddress = 0
	atType    = 12
	atNext    = 20  // what follows the header of IPv6
	atICMP    = 54  // that is it
	solicits  = 135 // IPv6 asks for an address
)

// toGuest lets through what a bridge would give to a guest, but for what others say to everybody: there only those count who ask for an address. What belongs to
// a virtual LAN stays out, because its tag is not with the frame any more.
func toGuest(guest []byte) []bpf.Instruction {
	return []bpf.Instruction{
		bpf.LoadExtension{Num: bpf.ExtVLANTagPresent},
		bpf.JumpIf{Cond: bpf.JumpNotEqual, Val: 0, SkipTrue: 14},
		bpf.LoadExtension{Num: bpf.ExtType},
		bpf.JumpIf{Cond: bpf.JumpEqual, Val: unix.PACKET_OUTGOING, SkipTrue: 12},
		bpf.LoadAbsolute{Off: atAddress, Size: 4},
		bpf.JumpIf{Cond: bpf.JumpNotEqual, Val: binary.BigEndian.Uint32(guest), SkipTrue: 2},
		bpf.LoadAbsolute{Off: atAddress + 4, Size: 2},
		bpf.JumpIf{Cond: bpf.JumpEqual, Val: uint32(binary.BigEndian.Uint16(guest[4:])), SkipTrue: 7},
		bpf.LoadAbsolute{Off: atType, Size: 2},
		bpf.JumpIf{Cond: bpf.JumpEqual, Val: unix.ETH_P_ARP, SkipTrue: 5},
		bpf.JumpIf{Cond: bpf.JumpNotEqual, Val: unix.ETH_P_IPV6, SkipTrue: 5},
		bpf.LoadAbsolute{Off: atNext, Size: 1},
		bpf.JumpIf{Cond: bpf.JumpNotEqual, Val: unix.IPPROTO_ICMPV6, SkipTrue: 3},
		bpf.LoadAbsolute{Off: atICMP, Size: 1},
		bpf.JumpIf{Cond: bpf.JumpNotEqual, Val: solicits, SkipTrue: 1},
		bpf.RetConstant{Val: 2 * largest},
		bpf.RetConstant{Val: 0},
	}
}
