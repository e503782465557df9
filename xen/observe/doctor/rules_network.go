package doctor

import (
	"cmp"
	"fmt"
	"iter"
	"slices"
	"time"

	"holdfast/engine/model"
	"holdfast/xen/core/node"
)

var (
	linkA1, linkA2 = model.LinkA1.String(), model.LinkA2.String()
	linkManagement = model.LinkManagement.String()
	allLinks       = []string{linkA1, linkA2, linkManagement}
)

const (
	// Every mirrored write and every reply at level ft waits for a round trip on a replication link.
	roundTripAdviceAbove  = 2 * time.Millisecond
	roundTripWarningAbove = 10 * time.Millisecond
	leastMbit             = 1000
	leastMbitForFT        = 10_000

	standardMTU = 1500
	jumboMTU    = 9000

	// tunnelOverhead is what a redirected packet gains: its Ethernet header, the headers of VXLAN and WireGuard, and the latter's padding.
	tunnelOverhead = 144
)

// pairs yields every two members once.
func (s *survey) pairs() iter.Seq2[*member, *member] {
	return func(yield func(a, b *member) bool) {
		for i, a := range s.members {
			for _, b := range s.members[i+1:] {
				if !yield(a, b) {
					return
				}
			}
		}
	}
}

// pathTo returns nil if the member has no facts, or no such path.
func (m *member) pathTo(peer *member, link string) *path {
	if m.facts != nil {
		if at := slices.IndexFunc(m.facts.Paths, func(p path) bool { return p.Peer == peer.Name && p.Link == link }); at >= 0 {
			return &m.facts.Paths[at]
		}
	}
	return nil
}

// end is a link as one of its two members sees it.
type end struct {
	*path
	from, to *member
}

// ends returns those that have facts.
func ends(a, b *member, link string) []end {
	both := []end{{a.pathTo(b, link), a, b}, {b.pathTo(a, link), b, a}}
	return slices.DeleteFunc(both, func(e end) bool { return e.path == nil })
}

func checkLinks(s *survey, r *report) string {
	inspected := r.machines(s.members)
	links, longest := 0, time.Duration(0)
	for a, b := range s.pairs() {
		if a.silence != "" || b.silence != "" { // the check of members says it all
			continue
		}
		for _, link := range allLinks {
			replicates := link != linkManagement && s.replicate(a, b)
			if a.Addresses[link] != "" && b.Addresses[link] != "" {
				links, longest = links+1, max(longest, checkLink(r, a, b, link, replicates))
			} else if replicates {
				reportMissing(r, a, b, link)
			}
		}
	}
	for _, m := range inspected {
		checkBonds(r, m)
		for _, peer := range s.members {
			if peer != m && s.replicate(m, peer) {
				checkInterfaces(s, r, m, peer)
			}
		}
	}
	if links == 0 {
		return ""
	}
	return fmt.Sprintf("%s up, with round trips of at most %s.", count(links, "link"), milliseconds(longest))
}

// checkBonds makes up for the probes, which leave it to LACP to test the members of a bond.
func checkBonds(r *report, m *member) {
	for _, bond := range m.facts.SlowLACP {
		it := about(m).of(bond + " on")
		r.add(warning, it, "The bond %s has the slow LACP rate, so a NIC that fails and keeps its carrier loses traffic for 90 s.", it.name).
			remedy("Set the fast rate, with bond-lacp-rate 1 in /etc/network/interfaces if you use ifupdown, and reboot %s.", m.Name)
	}
}

func reportMissing(r *report, a, b *member, link string) {
	lacking := slices.DeleteFunc([]*member{a, b}, func(m *member) bool { return m.Addresses[link] != "" })
	r.add(warning, about(a, b).of(link+" between"), "%s and %s have no replication link %s, so one faulty cable or switch is more likely to separate them.", a.Name, b.Name, link).
		remedy("Connect them with a cable of their own, set network.%s in %s on %s, and restart the daemon there.", link, node.ConfigFile, about(lacking...).name).
		command("systemctl restart holdfastd")
}

// checkLink returns the link's round trip.
func checkLink(r *report, a, b *member, link string, replicates bool) (roundTrip time.Duration) {
	it, both := about(a, b).of(link+" between"), ends(a, b, link)
	for _, e := range both {
		if !e.Up {
			f := r.add(warning, it, "Link %s is down.", it.name).remedy("Check the cable, and that the firewall lets the members' port through.")
			if e.Interface.Name != "" {
				f.remedy("%s See the interface on %s.", f.Remedy, e.from.Name).command("ip -s link show %s", e.Interface.Name)
			}
			return 0
		}
	}
	for _, e := range both {
		if e.PingError != "" {
			r.add(notChecked, it, "The round trip of %s could not be measured: %s.", it.name, e.PingError)
		} else if roundTrip == 0 || e.RoundTrip < roundTrip { // delays only add to a measurement
			roundTrip = e.RoundTrip
		}
	}
	if replicates && roundTrip > roundTripAdviceAbove && !a.simulated() {
		severity := advice
		if roundTrip > roundTripWarningAbove {
			severity = warning
		}
		r.add(severity, it, "Link %s has a round trip of %s. Every mirrored write and every reply at level ft waits that long.", it.name, milliseconds(roundTrip)).
			remedy("Use a direct cable. For a distant site, a recovery copy does not delay the VM.")
	}
	return roundTrip
}

func milliseconds(d time.Duration) string { return fmt.Sprintf("%.2f ms", d.Seconds()*1000) }

// checkInterfaces looks at the interfaces through which a host replicates to another one.
func checkInterfaces(s *survey, r *report, m, peer *member) {
	var earlier []*path
	for _, link := range allLinks {
		p := m.pathTo(peer, link)
		switch {
		case p == nil:
			continue
		case p.Interface.Error != "":
			r.add(notChecked, about(m).of(link+" on"), "The interface of %s on %s could not be inspected: %s.", link, m.Name, p.Interface.Error)
			continue
		case link != linkManagement && p.Up:
			checkNICs(s, r, m, p)
		}
		for _, other := range earlier {
			checkApart(r, m, other, p)
		}
		earlier = append(earlier, p)
	}
}

// checkApart finds what a replication link has in common with another link on one host.
func checkApart(r *report, m *member, one, other *path) {
	severity, x, y := warning, one.Interface, other.Interface
	if other.Link == linkManagement { // two links remain apart
		severity = advice
	}
	it := about(m).of(one.Link + " and " + other.Link + " on")
	shared := slices.IndexFunc(x.Stack, func(name string) bool { return slices.Contains(y.Stack, name) })
	switch {
	case x.Subnet.Overlaps(y.Subnet):
		r.add(severity, it, "%s are in one subnet, %s, so Linux may send and receive both through one NIC.", it.name, x.Subnet).
			remedy("Give each link a subnet of its own, and then change its address with holdfast address.")
	case shared >= 0:
		r.add(severity, it, "%s both go through %s, so one fault can take both down.", it.name, x.Stack[shared]).
			remedy("Give each link a NIC and a cable of its own. This shows the interfaces on %s.", m.Name).command("ip -d address")
	}
}

func checkNICs(s *survey, r *report, m *member, p *path) {
	it := about(m).of(p.Link + " on")
	for _, n := range p.Interface.NICs {
		name := fmt.Sprintf("The NIC %s of %s", n.Name, it.name)
		var f finding
		switch {
		case n.Down:
			f = r.add(warning, it, "%s is down, although %s still works.", name, p.Interface.Name).remedy("Check its cable.")
		case n.Virtual:
			r.add(advice, about(m), "%s replicates over virtual NICs, whose speed and cabling cannot be seen from there.", m.Name).
				remedy("Make sure that a1 and a2 use different cables below them.")
			continue
		case n.Mbit == 0:
			f = r.add(notChecked, it, "%s does not report its speed.", name).remedy("Look at it on %s.", m.Name)
		case n.HalfDuplex:
			f = r.add(warning, it, "%s runs at half duplex, which loses packets under load.", name).remedy("Turn on autonegotiation at both ends.")
		case n.Mbit < leastMbit:
			f = r.add(warning, it, "%s runs at %d Mbit/s, which slows every write and resync.", name, n.Mbit).
				remedy("Check the cable and autonegotiation: a link needs at least %d Mbit/s.", leastMbit)
		case n.Mbit < leastMbitForFT && s.hasFT(m):
			f = r.add(advice, it, "%s runs at %d Mbit/s, so a busy VM at level ft may be throttled.", name, n.Mbit).remedy("Use 10 Gbit/s or more.")
		default:
			continue
		}
		f.command("ethtool %s", n.Name)
	}
}

// hasFT reports whether a host sends or receives checkpoints.
func (s *survey) hasFT(m *member) bool {
	return slices.ContainsFunc(s.vms, func(v vm) bool { return v.level == "ft" && (v.primary == m.Name || v.second == m.Name) })
}

func checkMTU(s *survey, r *report) string {
	r.machines(s.members)
	probed := false
	for a, b := range s.pairs() {
		if a.silence != "" || b.silence != "" {
			continue
		}
		for _, link := range allLinks {
			it, both := about(a, b).of(link+" between"), ends(a, b, link)
			for _, e := range both {
				checkFullSize(r, it, e)
				probed = true
			}
			if link != linkManagement && len(both) == 2 && !a.simulated() && !b.simulated() {
				checkLinkMTU(r, it, both[0], both[1])
			}
		}
	}
	if !probed {
		return ""
	}
	return "Full-size packets get through on every link."
}

func checkFullSize(r *report, it subject, e end) {
	switch {
	case !e.Up:
		r.add(notChecked, it, "Link %s is down, so it could not be probed. A switch whose MTU is too small can cause that.", it.name)
	case e.Stalled:
		f := r.add(critical, it, "Link %s carries small packets but not full-size ones, so it looks healthy while data stalls on it.", it.name).
			remedy("Raise the MTU of the switches on the way, or lower it on both members.")
		if e.Interface.MTU > standardMTU {
			f.remedy("%s This does it on %s until the next boot.", f.Remedy, e.from.Name).command("ip link set %s mtu 1500", e.Interface.Name)
		}
	case e.FullSizeError != "":
		r.add(notChecked, it, "Link %s could not be probed with full-size packets: %s.", it.name, e.FullSizeError)
	}
}

// checkLinkMTU compares the ends of a replication link. The management network may be routed, so its ends need not agree.
func checkLinkMTU(r *report, it subject, small, large end) {
	if small.Interface.receiveMTU() > large.Interface.receiveMTU() {
		small, large = large, small
	}
	guestMTU := cmp.Or(max(small.from.facts.GuestMTU, large.from.facts.GuestMTU), standardMTU)
	needed := guestMTU + tunnelOverhead
	inUse := min(small.Interface.MTU, large.Interface.MTU)
	const slower = "A VM's full-size packet needs %d when it is redirected, so it is fragmented, which is slower."
	switch i := small.Interface; {
	case i.Error != "":
		r.add(notChecked, it, "The MTU of %s could not be read on %s: %s.", it.name, small.from.Name, i.Error)
	case i.receiveMTU() < large.Interface.MTU:
		r.add(warning, it, "Link %s has an MTU of %d on %s and %d on %s, so large tunnelled packets of VMs can be lost.",
			small.Link, i.receiveMTU(), small.from.Name, large.Interface.MTU, large.from.Name).
			remedy("Set the same MTU at both ends, also in the network configuration. This does it on %s until the next boot.", small.from.Name).
			command("ip link set %s mtu %s", i.Name, fmt.Sprint(large.Interface.MTU))
	case i.receiveMTU() < needed:
		r.add(advice, it, "Link %s has an MTU of %d. "+slower, it.name, inUse, needed).
			remedy("Raise the MTU at both ends, and on any switch between them. This does it on %s until the next boot.", small.from.Name).
			command("ip link set %s mtu %s", i.Name, fmt.Sprint(max(needed, jumboMTU)))
	case inUse < needed:
		r.add(advice, it, "Link %s uses an MTU of %d, because a probe with a jumbo frame got no reply. "+slower, it.name, inUse, needed).
			remedy("Allow an MTU of %d on the link's switches and on all of its hosts, and let ping through.", i.receiveMTU())
	}
}
