// Package tunnel has the kernel carry guests' frames between two hosts, so that nothing stops when the daemon does.
//
//	guest's frame ─► VXLAN, a device for each Tunnel ─► WireGuard, one device for the Host ─► replication link
//
// WireGuard authenticates and encrypts. Its device takes packets of any size, and its UDP packets are fragmented as the link requires, so
// a frame arrives whole without path MTU discovery.
//
// VXLAN runs between the link-local IPv6 addresses of the WireGuard devices. Linux then accepts a packet for the tunnel only from that
// device (vxlan_vs_find_vni in drivers/net/vxlan/vxlan_core.c), although its socket listens on all of them. A filter on
// that device admits only the host at the tunnel's other end.
package tunnel

import (
	"encoding/binary"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"

	"github.com/vishvananda/netlink"

	"holdfast/xen/network/netdev"
)

// Tunnel says where a tunnel leads.
type Tunnel struct {
	// Number is the same at both ends, and no other tunnel's: 24 bits.
	Number uint32
	// Self and Peer are the hosts' addresses inside WireGuard. They are zero if the other one runs the previous release, which has only
	// plain VXLAN.
	Self, Peer netip.Addr
	// Here and There are the hosts' addresses on a network between them, for plain VXLAN.
	Here, There net.IP
}

const (
	// innerPort is that of VXLAN inside WireGuard, and plainPort that of RFC 7348.
	innerPort, plainPort = 9475, 4789
	// frame is the largest packet of an ordinary guest.
	frame = 1500
)

// Open returns this host's end of a tunnel, a device with a name, and whether it had to be made. It is a port of a bridge, or of none if that is nil.
// It is left to the caller to add it to a bridge of Open vSwitch.
// An end that leads elsewhere is replaced.
func (t Tunnel) Open(name string, bridge netlink.Link) (end netlink.Link, made bool, err error) {
	want, err := t.device()
	if err != nil {
		if old, e := netlink.LinkByName(name); e == nil { // it is a plain one, which must not stay
			err = errors.Join(err, netlink.LinkDel(old))
		}
		return nil, false, err
	}
	want.Name, want.MTU = name, frame
	if bridge != nil { // which takes no larger packets than the smallest of its ports
		want.MTU = max(frame, bridge.Attrs().MTU)
	}
	if netdev.IsLinuxBridge(bridge) {
		want.MasterIndex = bridge.Attrs().Index
	}
	onSwitch := bridge != nil && want.MasterIndex == 0
	if old, err := netlink.LinkByName(name); err == nil {
		if hasEndsOf(old, want) && (onSwitch || old.Attrs().MasterIndex == want.MasterIndex) {
			return old, false, t.admitPeer(want)
		}
		if err := netlink.LinkDel(old); err != nil {
			return nil, false, err
		}
	}
	if err := netlink.LinkAdd(want); err != nil {
		return nil, false, fmt.Errorf("add a tunnel (module vxlan): %w", err)
	}
	if end, err = netlink.LinkByName(name); err != nil {
		return nil, false, err
	}
	_ = disableIPv6(name, "1") // the host itself has nothing to say there
	if err = t.admitPeer(want); err == nil {
		err = netlink.LinkSetUp(end)
	}
	if err != nil {
		return nil, false, errors.Join(err, netlink.LinkDel(end))
	}
	return end, true, nil
}

// admitPeer lets the other host's packets reach an end. That has to exist, because the kernel then keeps others from having its number.
func (t Tunnel) admitPeer(end *netlink.Vxlan) error {
	if !t.Peer.IsValid() {
		return nil
	}
	partners, err := partnersOn(end.VtepDevIndex)
	if err != nil {
		return err
	}
	defer partners.Close()
	return partners.Put(binary.BigEndian.AppendUint32(nil, t.Number<<8), t.Peer.As16()) // as in the headers
}

// device describes this host's end, but for its place among the host's devices.
func (t Tunnel) device() (*netlink.Vxlan, error) {
	v := &netlink.Vxlan{LinkAttrs: netlink.NewLinkAttrs(), VxlanId: int(t.Number)}
	if !t.Peer.IsValid() {
		v.SrcAddr, v.Group, v.Port, v.Learning = t.Here, t.There, plainPort, true
		return v, nil
	}
	below, err := netlink.LinkByName(Device)
	if err != nil {
		return nil, fmt.Errorf("find %s: %w", Device, err)
	}
	v.VtepDevIndex, v.SrcAddr, v.Group, v.Port = below.Attrs().Index, t.Self.AsSlice(), t.Peer.AsSlice(), innerPort
	v.UDP6ZeroCSumTx, v.UDP6ZeroCSumRx = true, true // WireGuard detects damage
	return v, nil
}

// hasEndsOf reports whether a device leads from and to the same places as another one.
func hasEndsOf(device netlink.Link, want *netlink.Vxlan) bool {
	v, is := device.(*netlink.Vxlan)
	return is && v.VxlanId == want.VxlanId && v.Group.Equal(want.Group) && v.SrcAddr.Equal(want.SrcAddr) && v.VtepDevIndex == want.VtepDevIndex
}

func disableIPv6(device, value string) error {
	return os.WriteFile("/proc/sys/net/ipv6/conf/"+device+"/disable_ipv6", []byte(value), 0)
}
