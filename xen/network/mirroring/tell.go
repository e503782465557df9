// Package mirroring has the host with a guest's twin hear what clients ask the guest. When the twin goes on in the guest's place it is asked that again, so
// its clients need not wait until their own network stacks repeat it:
//
//	network ─► bridge ─► card ─► guest          network ─► bridge ─► card ─► twin
//	                      └─ Tell ═ A-link ═════════► Ear ─ Repeat ────┘
//
// Only small TCP segments with the end of something said go that way, and those that begin a connection: questions, and no bulk data. TCP drops what comes twice,
// and repeats what is lost, so nothing depends on it. The kernel does all of it while the guest runs.
//
// The guest's own small segments go with its checkpoint (Record), and Repeat sends those of the newest one again.
package mirroring

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"holdfast/xen/network/tunnel"
)

const (
	// largest is the first size in bytes of a packet that does not go along. It is a power of two.
	largest = 1024
	// The flags of TCP: a segment begins a connection, ends something said, or answers.
	begins  = 0x02
	pushed  = 0x08
	answers = 0x10
)

// outlet is the name of the tunnel's end that belongs to a NIC. It begins as that of the NIC's plug does, which sweeps it away when the domain is gone.
func outlet(nic string) string {
	return "hf" + strings.TrimSuffix(strings.TrimPrefix(nic, "vif"), "-emu") + "o"
}

// Tell has the other end of a tunnel hear what clients ask the guest on a NIC. The NIC has its plug.
func Tell(nic string, t tunnel.Tunnel) error {
	if err := tell(nic, t); err != nil {
		return fmt.Errorf("mirror the packets on %s to the other host: %w", nic, err)
	}
	return nil
}

func tell(nic string, t tunnel.Tunnel) error {
	guest, err := netlink.LinkByName(nic)
	if err != nil {
		return err
	}
	disciplines, err := netlink.QdiscList(guest)
	if err != nil {
		return err
	}
	if !slices.ContainsFunc(disciplines, func(q netlink.Qdisc) bool { return q.Type() == "clsact" }) {
		return nil // an earlier version made the plug, which has no room for this
	}
	end, _, err := t.Open(outlet(nic), nil)
	if err != nil {
		return err
	}
	// The packet then goes on to the NIC's other filters: thinning ACKs needs to see SYNs too. The filters are replaced even if the
	// tunnel exists, because those of an earlier release do not let it.
	err = lead(guest, &netlink.MirredAction{
		ActionAttrs: netlink.ActionAttrs{Action: netlink.TC_ACT_UNSPEC}, MirredAction: netlink.TCA_EGRESS_MIRROR, Ifindex: end.Attrs().Index,
	})
	if err != nil {
		return errors.Join(err, netlink.LinkDel(end))
	}
	return nil
}

// lead does something with the questions or answers that are sent to a device.
func lead(device netlink.Link, action netlink.Action) error {
	for _, f := range filters(device, action) {
		_ = netlink.FilterDel(f) // it led elsewhere, if there is one
		if err := netlink.FilterAdd(f); err != nil {
			return fmt.Errorf("copy it (modules cls_u32, act_mirred): %w", err)
		}
	}
	return nil
}

// Quiet ends Tell. It does nothing without it.
func Quiet(nic string) error {
	end, err := netlink.LinkByName(outlet(nic))
	if err != nil {
		return nil // nobody listens
	}
	if err := netlink.LinkDel(end); err != nil { // its filters go nowhere then, and Tell replaces them
		return fmt.Errorf("stop mirroring the packets on %s: %w", nic, err)
	}
	return nil
}

// filters find questions and answers on their way out of a device.
func filters(device netlink.Link, action netlink.Action) []netlink.Filter {
	word := func(at int32, mask, value uint32) netlink.TcU32Key {
		return netlink.TcU32Key{Off: at, Mask: mask, Val: value}
	}
	type kind struct {
		protocol uint16
		keys     []netlink.TcU32Key
	}
	const tcp = unix.IPPROTO_TCP
	var kinds []kind
	for _, flags := range []struct{ of, are uint32 }{{pushed, pushed}, {begins | answers, begins}} {
		kinds = append(kinds, kind{unix.ETH_P_IP, []netlink.TcU32Key{
			word(0, 0xff00_0000|(0xffff&^(largest-1)), 0x4500_0000), // without options, and small
			word(4, 0x1fff, 0), // the first part of a packet
			word(8, 0x00ff_0000, tcp<<16),
			word(32, flags.of<<16, flags.are<<16),
		}}, kind{unix.ETH_P_IPV6, []netlink.TcU32Key{
			word(4, (0xffff&^(largest-1))<<16|0xff00, tcp<<8),
			word(52, flags.of<<16, flags.are<<16),
		}})
	}
	var all []netlink.Filter
	for i, k := range kinds {
		all = append(all, &netlink.U32{
			FilterAttrs: netlink.FilterAttrs{
				LinkIndex: device.Attrs().Index, Parent: netlink.HANDLE_MIN_EGRESS, Priority: uint16(i + 1), Protocol: k.protocol,
			},
			Sel:     &netlink.TcU32Sel{Flags: terminal, Nkeys: uint8(len(k.keys)), Keys: k.keys},
			Actions: []netlink.Action{action},
		})
	}
	return all
}

// terminal is TC_U32_TERMINAL of uapi/linux/pkt_cls.h: what matches needs no further look.
const terminal = 1
