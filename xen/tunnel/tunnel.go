// Package tunnel makes tunnels between two hosts, through which the kernel carries packets of a guest's network.
package tunnel

import (
	"errors"
	"fmt"
	"net"
	"os"

	"github.com/vishvananda/netlink"

	"holdfast/xen/netdev"
)

// Tunnel says where a tunnel leads.
type Tunnel struct {
	// Number is the same at both ends, and no other tunnel's: 24 bits.
	Number uint32
	// Here and There are the hosts' addresses on a network between them.
	Here, There net.IP
}

const (
	// port is where hosts take the packets of tunnels: that of VXLAN, RFC 7348.
	port = 4789
	// frame is the largest packet of an ordinary guest. What does not fit into one of the network between the hosts goes in two.
	frame = 1500
)

// Open returns this host's end of a tunnel, a device with a name, and whether it had to be made. It is a port of a bridge, or of none if that is nil.
// It is left to the caller to add it to a bridge of Open vSwitch.
// An end that leads elsewhere is replaced.
func (t Tunnel) Open(name string, bridge netlink.Link) (end netlink.Link, made bool, err error) {
	attributes := netlink.NewLinkAttrs()
	attributes.Name, attributes.MTU = name, frame
	if bridge != nil { // which takes no larger packets than the smallest of its ports
		attributes.MTU = max(frame, bridge.Attrs().MTU)
	}
	if netdev.IsLinuxBridge(bridge) {
		attributes.MasterIndex = bridge.Attrs().Index
	}
	onSwitch := bridge != nil && attributes.MasterIndex == 0
	if old, err := netlink.LinkByName(name); err == nil {
		if t.leads(old) && (onSwitch || old.Attrs().MasterIndex == attributes.MasterIndex) {
			return old, false, nil
		}
		if err := netlink.LinkDel(old); err != nil {
			return nil, false, err
		}
	}
	err = netlink.LinkAdd(&netlink.Vxlan{LinkAttrs: attributes, VxlanId: int(t.Number), SrcAddr: t.Here, Group: t.There, Port: port, Learning: true})
	if err != nil {
		return nil, false, fmt.Errorf("add a tunnel (module vxlan): %w", err)
	}
	if end, err = netlink.LinkByName(name); err != nil {
		return nil, false, err
	}
	_ = os.WriteFile("/proc/sys/net/ipv6/conf/"+name+"/disable_ipv6", []byte("1"), 0) // the host itself has nothing to say there
	if err := netlink.LinkSetUp(end); err != nil {
		return nil, false, errors.Join(err, netlink.LinkDel(end))
	}
	return end, true, nil
}

// leads reports whether a device is an end of the tunnel.
func (t Tunnel) leads(device netlink.Link) bool {
	v, is := device.(*netlink.Vxlan)
	return is && v.VxlanId == int(t.Number) && v.Group.Equal(t.There) && v.SrcAddr.Equal(t.Here)
}
