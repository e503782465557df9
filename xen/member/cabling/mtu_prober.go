package cabling

import (
	"bytes"
	"crypto/rand"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"slices"
	"time"

	"github.com/vishvananda/netlink"
	"golang.org/x/net/icmp"
	"golang.org/x/net/ipv4"
	"golang.org/x/sys/unix"
)

const (
	// MTUProbeInterval is how often MTUProber.Check is to be called.
	MTUProbeInterval = time.Second
	// checksPerRetry spaces the probes on a link that has dropped them, because a switch counts each one as an error.
	checksPerRetry = 10

	echoAttempts    = 3
	echoTimeout     = 300 * time.Millisecond
	echoHeaderBytes = 8
)

// MTUProber lets a host send jumbo frames on a link only while they reach all other members on it. Heartbeats are small, so
// without it a link would count as healthy while a switch or a new NIC drops all of its data.
//
// A probe is an ICMP echo request of the NIC's MTU, which a member of any release answers. The reply may come in fragments, so each
// host tests only the direction in which it sends. Any doubt selects the standard MTU, which is merely slower.
type MTUProber struct {
	Host Host
	Link string
	Log  *slog.Logger

	skip    int    // how many checks pass before the next probe
	outcome string // the last one that was logged
}

// Check probes the link if that is due, and sets the MTU of its route. members are the addresses that the pool has on the link. It
// does nothing to a link that has no file from Assign.
func (p *MTUProber) Check(members []netip.Addr) {
	end := p.Host.assigned(p.Link)
	if !end.Address.Addr().Is4() {
		return
	}
	device, err := netlink.LinkByName(end.NIC)
	if err != nil {
		return // the heartbeats show that the link is down
	}
	peers := slices.DeleteFunc(slices.Clone(members), func(a netip.Addr) bool { return a == end.Address.Addr() })
	// The route is set in every check, because the kernel adds a new one, without a limit, whenever the NIC is set up.
	switch mtu := device.Attrs().MTU; {
	case mtu <= standardMTU:
		err = changeRoute(routeOf(device, end.Address))
	case p.probe(end.Address.Addr(), peers, mtu):
		err = changeRoute(routeOf(device, end.Address))
	default:
		err = limitRoute(device, end.Address, mtu)
	}
	if err != nil && !errors.Is(err, errNoRoute) {
		p.Log.Warn("cannot set the MTU of a replication link", "link", p.Link, "error", err)
	}
}

// probe reports whether packets of a size have just reached all peers.
func (p *MTUProber) probe(own netip.Addr, peers []netip.Addr, mtu int) bool {
	if len(peers) == 0 {
		return false
	}
	if p.skip > 0 {
		p.skip--
		return false
	}
	for _, peer := range peers {
		if err := echo(own, peer, mtu); err != nil {
			p.skip = checksPerRetry - 1
			p.report("a replication link uses the standard MTU, because a jumbo frame got no reply", "peer", peer, "error", err)
			return false
		}
	}
	p.report("a replication link uses jumbo frames", "mtu", mtu)
	return true
}

// report logs an outcome when it changes.
func (p *MTUProber) report(outcome string, attributes ...any) {
	if outcome != p.outcome {
		p.outcome = outcome
		p.Log.With("link", p.Link).Info(outcome, attributes...)
	}
}

// echo returns nil if a peer answers an unfragmented packet of a size.
func echo(own, peer netip.Addr, packetBytes int) error {
	conn, err := net.DialIP("ip4:icmp", &net.IPAddr{IP: own.AsSlice()}, &net.IPAddr{IP: peer.AsSlice()})
	if err != nil {
		return err
	}
	defer conn.Close()
	if err := ignoreRouteMTU(conn); err != nil {
		return fmt.Errorf("forbid fragmentation: %w", err)
	}
	payload := make([]byte, packetBytes-ipHeaderBytes-echoHeaderBytes)
	_, _ = rand.Read(payload) // it never fails
	request, err := (&icmp.Message{Type: ipv4.ICMPTypeEcho, Body: &icmp.Echo{Data: payload}}).Marshal(nil)
	if err != nil {
		return err
	}
	for range echoAttempts {
		if _, err = conn.Write(request); err != nil {
			return err
		}
		if err = awaitReply(conn, payload); err == nil {
			return nil
		}
	}
	return err
}

// ignoreRouteMTU has a socket send whole packets up to the NIC's MTU. See IP_PMTUDISC_PROBE in ip(7).
func ignoreRouteMTU(conn *net.IPConn) (err error) {
	raw, err := conn.SyscallConn()
	if err != nil {
		return err
	}
	closed := raw.Control(func(fd uintptr) {
		err = unix.SetsockoptInt(int(fd), unix.IPPROTO_IP, unix.IP_MTU_DISCOVER, unix.IP_PMTUDISC_PROBE)
	})
	return errors.Join(closed, err)
}

// awaitReply skips the peer's other ICMP messages, such as its own probes.
func awaitReply(conn *net.IPConn, payload []byte) error {
	if err := conn.SetReadDeadline(time.Now().Add(echoTimeout)); err != nil {
		return err
	}
	packet := make([]byte, ipHeaderBytes+echoHeaderBytes+len(payload))
	for {
		n, _, err := conn.ReadFromIP(packet) // unlike Read, it removes the IP header
		if err != nil {
			return err
		}
		isReply := n > echoHeaderBytes && ipv4.ICMPType(packet[0]) == ipv4.ICMPTypeEchoReply
		if isReply && bytes.Equal(packet[echoHeaderBytes:n], payload) {
			return nil
		}
	}
}
