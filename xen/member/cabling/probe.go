package cabling

import (
	"context"
	"crypto/rand"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
)

const (
	labelBytes    = 16
	probeInterval = 100 * time.Millisecond
	// settleRounds let both hosts hear all labels on a port that has just begun to forward.
	settleRounds = 20
	// maxHeard and maxFramesPerRound bound what a flood of frames can cost.
	maxHeard, maxFramesPerRound = 64, 1024
)

// etherType is IEEE 802's first one for local experiments, in network byte order.
var etherType = binary.NativeEndian.Uint16([]byte{0x88, 0xb5})

// Probe sends and receives labels until ctx ends. Unused NICs are up only meanwhile. configured has the host's IP address on each
// replication link, by the link's name.
func (h Host) Probe(ctx context.Context, configured map[string]string) (Report, error) {
	return h.probe(ctx, configured, func([]Interface) bool { return false })
}

// Search is like Probe, but ends by itself after some time, unless a usable NIC has a carrier and has heard nothing. Its cable may
// lead through a switch with the classic spanning tree, which blocks a port for up to 50 s each time that it comes up.
func (h Host) Search(ctx context.Context, configured map[string]string, least time.Duration) (Report, error) {
	end, rounds := time.Now().Add(least), 0
	return h.probe(ctx, configured, func(interfaces []Interface) bool {
		rounds++
		if slices.ContainsFunc(interfaces, mayBeBlocked) {
			rounds = 0
		}
		return rounds >= settleRounds && time.Now().After(end)
	})
}

func mayBeBlocked(i Interface) bool {
	if !i.Usable || len(i.Heard) > 0 {
		return false
	}
	device, err := netlink.LinkByName(i.Name)
	return err == nil && device.Attrs().RawFlags&unix.IFF_LOWER_UP != 0
}

// probe asks after each round whether it is complete.
func (h Host) probe(ctx context.Context, configured map[string]string, complete func([]Interface) bool) (report Report, err error) {
	devices, err := netlink.LinkList()
	if err != nil {
		return report, fmt.Errorf("list the network interfaces: %w", err)
	}
	var indexes []int
	for _, device := range devices {
		addresses, err := addressesOf(device)
		if err != nil {
			return report, err
		}
		report.Networks = append(report.Networks, addresses...)
		attributes := device.Attrs()
		if attributes.EncapType != "ether" || attributes.MasterIndex != 0 || strings.HasPrefix(attributes.Name, "vif") {
			continue // a port's bridge or bond speaks for it, and vifs belong to guests
		}
		found := h.describe(device, devices, addresses, configured)
		if found.Usable && attributes.Flags&net.FlagUp == 0 {
			defer lower(device)
			found.Usable = raise(device) == nil
		}
		if found.Usable || len(addresses) > 0 || device.Type() == "bridge" {
			report.Interfaces, indexes = append(report.Interfaces, found), append(indexes, attributes.Index)
		}
	}
	routes, err := netlink.RouteList(nil, netlink.FAMILY_V4)
	if err != nil {
		return report, fmt.Errorf("list the routes: %w", err)
	}
	for _, route := range routes {
		if network, err := netip.ParsePrefix(route.Dst.String()); err == nil && network.Bits() > 0 {
			report.Networks = append(report.Networks, network)
		}
	}
	return report, exchangeLabels(ctx, report.Interfaces, indexes, complete)
}

// raise brings a NIC up without ARP. If it is on the management network, it would otherwise answer for the management address, and
// its neighbours would lose the host when it goes down again.
func raise(device netlink.Link) error {
	if err := netlink.LinkSetARPOff(device); err != nil {
		return err
	}
	return netlink.LinkSetUp(device)
}

// lower undoes raise. That fails only if the NIC is gone.
func lower(device netlink.Link) {
	_ = netlink.LinkSetDown(device)
	_ = netlink.LinkSetARPOn(device)
}

// addressesOf leaves out the IPv6 link-local address, which every interface has while it is up.
func addressesOf(device netlink.Link) (all []netip.Prefix, err error) {
	addresses, err := netlink.AddrList(device, netlink.FAMILY_ALL)
	if err != nil {
		return nil, fmt.Errorf("list the addresses of %s: %w", device.Attrs().Name, err)
	}
	for _, address := range addresses {
		if prefix, err := netip.ParsePrefix(address.IPNet.String()); err == nil && (prefix.Addr().Is4() || !address.IP.IsLinkLocalUnicast()) {
			all = append(all, prefix)
		}
	}
	return all, nil
}

func (h Host) describe(device netlink.Link, devices []netlink.Link, addresses []netip.Prefix, configured map[string]string) Interface {
	found := Interface{Name: device.Attrs().Name}
	for _, link := range Links {
		for _, address := range addresses {
			// After an interruption, a link may be assigned but not yet in the daemon's configuration.
			if configured[link] == address.Addr().String() || configured[link] == "" && h.assigned(link).Address == address {
				found.Link, found.Address = link, address
			}
		}
	}
	hasVLAN := slices.ContainsFunc(devices, func(other netlink.Link) bool {
		return other.Type() == "vlan" && other.Attrs().ParentIndex == device.Attrs().Index
	})
	// Xen's buses have the dom0 ends of the guests' NICs, and a frontend that dom0's own QEMU gives it.
	paravirtual := device.Attrs().ParentDevBus == "xen" || device.Attrs().ParentDevBus == "xen-backend"
	found.Usable = device.Type() == h.Kind && !paravirtual && (found.Link != "" || len(addresses) == 0 && !hasVLAN)
	return found
}

// exchangeLabels fills in Label and Heard. indexes are the kernel's numbers of the interfaces.
func exchangeLabels(ctx context.Context, interfaces []Interface, indexes []int, complete func([]Interface) bool) error {
	socket, err := unix.Socket(unix.AF_PACKET, unix.SOCK_DGRAM|unix.SOCK_NONBLOCK|unix.SOCK_CLOEXEC, int(etherType))
	if err != nil {
		return fmt.Errorf("open a packet socket: %w", err)
	}
	defer unix.Close(socket)
	labels := make([][labelBytes]byte, len(interfaces))
	for i := range labels {
		_, _ = rand.Read(labels[i][:]) // it never fails
		interfaces[i].Label = hex.EncodeToString(labels[i][:])
	}
	broadcast := [8]byte{0xff, 0xff, 0xff, 0xff, 0xff, 0xff}
	for {
		for i, index := range indexes {
			// An interface that cannot send is not heard, which is the right result.
			_ = unix.Sendto(socket, labels[i][:], 0, &unix.SockaddrLinklayer{Protocol: etherType, Ifindex: index, Halen: 6, Addr: broadcast})
		}
		select {
		case <-time.After(probeInterval):
		case <-ctx.Done():
		}
		ended := ctx.Err() != nil
		if err := receiveLabels(socket, interfaces, indexes); err != nil || ended || complete(interfaces) {
			return err
		}
	}
}

func receiveLabels(socket int, interfaces []Interface, indexes []int) error {
	for range maxFramesPerRound {
		var frame [labelBytes]byte // the padding is cut off
		_, from, err := unix.Recvfrom(socket, frame[:], 0)
		if errors.Is(err, unix.EAGAIN) {
			break
		}
		if err != nil {
			return fmt.Errorf("receive a probe's frame: %w", err)
		}
		at, label := slices.Index(indexes, from.(*unix.SockaddrLinklayer).Ifindex), hex.EncodeToString(frame[:])
		if at >= 0 && len(interfaces[at].Heard) < maxHeard && !slices.Contains(interfaces[at].Heard, label) {
			interfaces[at].Heard = append(interfaces[at].Heard, label)
		}
	}
	return nil
}
