package netdev

import (
	"bytes"
	"fmt"
	"slices"
	"strings"

	"github.com/vishvananda/netlink"
	"github.com/vishvananda/netlink/nl"
	"golang.org/x/sys/unix"

	"holdfast/xen/network/vlan"
)

// guestPortMAC is the address that Xen gives the dom0 end of every NIC, whatever that is named.
var guestPortMAC = []byte{0xfe, 0xff, 0xff, 0xff, 0xff, 0xff}

// IsUplink reports whether a port of a bridge leads out of the host, and not to a guest or into one of Holdfast's tunnels.
func IsUplink(port netlink.Link) bool {
	a := port.Attrs()
	for _, prefix := range []string{"vif", "tap", "hf", "vnet"} {
		if strings.HasPrefix(a.Name, prefix) {
			return false
		}
	}
	return !bytes.Equal(a.HardwareAddr, guestPortMAC)
}

// IsLinuxBridge reports whether a device is a Linux bridge. It may be nil.
func IsLinuxBridge(link netlink.Link) bool {
	_, is := link.(*netlink.Bridge)
	return is
}

// FiltersVLANs reports whether a device is a Linux bridge that keeps VLANs apart.
func FiltersVLANs(link netlink.Link) bool {
	bridge, is := link.(*netlink.Bridge)
	return is && bridge.VlanFiltering != nil && *bridge.VlanFiltering
}

// DefaultVLANs returns the VLANs of a new port of a bridge; none if the bridge does not filter VLANs.
func DefaultVLANs(link netlink.Link) vlan.Set {
	if bridge, _ := link.(*netlink.Bridge); FiltersVLANs(link) && bridge.VlanDefaultPVID != nil && *bridge.VlanDefaultPVID != 0 {
		return vlan.Access(*bridge.VlanDefaultPVID)
	}
	return nil
}

// Port is the state of a bridge port.
type Port struct {
	VLANs      vlan.Set // they have an effect only if the bridge filters VLANs
	Forwarding bool     // it has a carrier, and the spanning tree does not block it
	Isolated   bool     // it cannot reach other isolated ports
}

// forwarding is BR_STATE_FORWARDING of uapi/linux/if_bridge.h.
const forwarding = 3

// Ports returns the ports of all bridges, and the bridges themselves, by the index of their device.
func Ports() (map[int]Port, error) {
	messages, err := whole(func() ([][]byte, error) {
		request := nl.NewNetlinkRequest(unix.RTM_GETLINK, unix.NLM_F_DUMP)
		request.AddData(nl.NewIfInfomsg(unix.AF_BRIDGE))
		request.AddData(nl.NewRtAttr(unix.IFLA_EXT_MASK, nl.Uint32Attr(nl.RTEXT_FILTER_BRVLAN_COMPRESSED)))
		return request.Execute(unix.NETLINK_ROUTE, unix.RTM_NEWLINK)
	})
	if err != nil {
		return nil, fmt.Errorf("list the ports of bridges: %w", err)
	}
	ports := map[int]Port{}
	for _, message := range messages {
		index, body := int(nl.DeserializeIfInfomsg(message).Index), message[unix.SizeofIfInfomsg:]
		port := ports[index] // the driver of a NIC with a switch of its own adds a second message
		for _, state := range nested(body, unix.IFLA_PROTINFO, unix.IFLA_BRPORT_STATE) {
			port.Forwarding = state[0] == forwarding
		}
		for _, isolated := range nested(body, unix.IFLA_PROTINFO, unix.IFLA_BRPORT_ISOLATED) {
			port.Isolated = isolated[0] != 0
		}
		if len(port.VLANs) == 0 {
			port.VLANs = members(nested(body, unix.IFLA_AF_SPEC, nl.IFLA_BRIDGE_VLAN_INFO))
		}
		ports[index] = port
	}
	return ports, nil
}

// nested returns the values of the netlink attributes at a path of types.
func nested(data []byte, path ...uint16) (values [][]byte) {
	if len(path) == 0 {
		return [][]byte{data}
	}
	attributes, _ := nl.ParseRouteAttr(data) // the kernel wrote them
	for _, a := range attributes {
		if a.Attr.Type&nl.NLA_TYPE_MASK == path[0] {
			values = append(values, nested(a.Value, path[1:]...)...)
		}
	}
	return values
}

// members reads a list of struct bridge_vlan_info, in which a range has an entry for each of its ends.
func members(entries [][]byte) (set vlan.Set) {
	for _, entry := range entries {
		info := nl.DeserializeBridgeVlanInfo(entry)
		first := info.Vid
		if info.Flags&nl.BRIDGE_VLAN_INFO_RANGE_END != 0 && len(set) > 0 {
			first = set[len(set)-1].ID + 1
		}
		for id := first; id <= info.Vid; id++ {
			set = append(set, vlan.Member{ID: id, PVID: info.PortVID(), Untagged: info.EngressUntag()})
		}
	}
	return set
}

// SetVLANs makes a bridge port, or a bridge itself, a member of exactly these VLANs.
func SetVLANs(link netlink.Link, want vlan.Set) error {
	if err := setVLANs(link, want); err != nil {
		return fmt.Errorf("put %s into VLAN %v: %w", link.Attrs().Name, want, err)
	}
	return nil
}

func setVLANs(link netlink.Link, want vlan.Set) error {
	ports, err := Ports()
	has := ports[link.Attrs().Index].VLANs
	if err != nil || slices.Equal(has, want) {
		return err
	}
	_, self := link.(*netlink.Bridge)
	// The wrong ones go first: a lost frame is sent again, but one in the wrong VLAN cannot be taken back.
	wrong := slices.DeleteFunc(has, func(m vlan.Member) bool {
		wanted, _ := want.Find(m.ID)
		return m == wanted
	})
	for _, run := range wrong.Ranges() {
		if err := netlink.BridgeVlanDelRange(link, run[0].ID, rangeEnd(run), false, false, self, !self); err != nil {
			return err
		}
	}
	for _, run := range want.Ranges() {
		if err := netlink.BridgeVlanAddRange(link, run[0].ID, rangeEnd(run), run[0].PVID, run[0].Untagged, self, !self); err != nil {
			return err
		}
	}
	return nil
}

// rangeEnd returns the last ID of a run, or 0 for a single VLAN, which the kernel does not take as a range.
func rangeEnd(run vlan.Set) uint16 {
	if len(run) == 1 {
		return 0
	}
	return run[len(run)-1].ID
}

// SetDormant keeps a bridge from using a port that has a carrier, or ends that. See operstates in the kernel's documentation.
func SetDormant(link netlink.Link, dormant bool) error {
	state := uint8(netlink.OperUp)
	if dormant {
		state = netlink.OperDormant
	}
	message := nl.NewIfInfomsg(unix.AF_UNSPEC)
	message.Index = int32(link.Attrs().Index)
	request := nl.NewNetlinkRequest(unix.RTM_SETLINK, unix.NLM_F_ACK)
	request.AddData(message)
	request.AddData(nl.NewRtAttr(unix.IFLA_OPERSTATE, nl.Uint8Attr(state)))
	_, err := request.Execute(unix.NETLINK_ROUTE, 0)
	return err
}
