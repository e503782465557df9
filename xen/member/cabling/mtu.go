package cabling

import (
	"errors"
	"fmt"
	"net"
	"net/netip"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
)

// A link's NIC keeps the MTU jumboMTU, so that it can always receive jumbo frames. What the host sends is limited by the MTU of the
// link's route, which is standardMTU unless an MTUProber has just seen such frames arrive. The route changes instead of the NIC,
// because many NICs lose their carrier for seconds when their MTU changes.
const (
	standardMTU = 1500
	jumboMTU    = 9000

	ipHeaderBytes  = 20
	tcpHeaderBytes = 20
)

// jumboOption follows the stanza in a link's file, and does at each boot what allowJumboFrames does. Earlier releases read only the
// stanza. A NIC that refuses the MTU must not make ifup fail.
const jumboOption = "    post-up ip route change %s dev $IFACE proto kernel scope link src %s mtu 1500 advmss 8960" +
	" && ip link set dev $IFACE mtu 9000 || true\n"

// allowJumboFrames raises the MTU of a NIC that is up and has its address. The route is limited first, so that an interruption
// leaves a link that sends no large frames. If either step fails, the link works with the standard MTU.
func allowJumboFrames(device netlink.Link, address netip.Prefix) {
	if limitRoute(device, address, jumboMTU) == nil {
		_ = netlink.LinkSetMTU(device, jumboMTU)
	}
}

// limitRoute keeps the host from sending packets above the standard MTU on a link whose NIC has a larger one.
func limitRoute(device netlink.Link, address netip.Prefix, deviceMTU int) error {
	route := routeOf(device, address)
	route.MTU = standardMTU
	// TCP agrees on its largest segment only once. Without this, a connection that begins now could never use jumbo frames.
	route.AdvMSS = deviceMTU - ipHeaderBytes - tcpHeaderBytes
	return changeRoute(route)
}

// routeOf returns the route that the kernel adds with an address. It follows the NIC's MTU.
func routeOf(device netlink.Link, address netip.Prefix) *netlink.Route {
	subnet := &net.IPNet{IP: address.Masked().Addr().AsSlice(), Mask: net.CIDRMask(address.Bits(), address.Addr().BitLen())}
	return &netlink.Route{
		LinkIndex: device.Attrs().Index, Dst: subnet, Src: address.Addr().AsSlice(), Scope: netlink.SCOPE_LINK, Protocol: unix.RTPROT_KERNEL,
	}
}

// errNoRoute means that the NIC is down, or lacks its address.
var errNoRoute = errors.New("the link has no route")

// changeRoute leaves a route alone that is as wanted, because a change makes every socket of the host look its route up again.
func changeRoute(wanted *netlink.Route) error {
	present, err := netlink.RouteListFiltered(netlink.FAMILY_V4, wanted, netlink.RT_FILTER_OIF|netlink.RT_FILTER_DST|netlink.RT_FILTER_SRC)
	switch {
	case err != nil:
		return fmt.Errorf("list the routes: %w", err)
	case len(present) == 0:
		return errNoRoute
	case present[0].MTU == wanted.MTU && present[0].AdvMSS == wanted.AdvMSS:
		return nil
	}
	if err := netlink.RouteChange(wanted); err != nil {
		return fmt.Errorf("change the route to %s: %w", wanted.Dst, err)
	}
	return nil
}
