package netprobe

import (
	"crypto/sha256"
	"slices"
)

// These are counts of rounds.
const (
	// varyAfter is how long a member receives nothing before the partner is asked to vary its source address.
	varyAfter = 10
	// memberSilentAfter leaves a bond with a monitor of its own the time to give a member up.
	memberSilentAfter = 30
)

// sourceVariants is twice the most members that switches usually aggregate.
const sourceVariants = 16

// BondMember is a NIC that carries a share of a network's traffic, in a bond that does not test its members with LACP.
//
// The network's probes still pass if one member fails silently. So each member sends from an address of its own, and the partner sends
// to each of those addresses. A probe that arrives shows that the others of its round were sent too.
//
// A switch that aggregates the links ignores which member an address belongs to, and chooses one by a hash. So only a probe that a
// member has received counts for it, and the partner varies its source address if that is needed to reach all.
type BondMember struct {
	Name    string `json:"name"`
	Address MAC    `json:"address"`
	// MayBeAggregated is false if the bond's mode needs ordinary switch ports.
	MayBeAggregated bool `json:"mayBeAggregated,omitempty"`
}

// countMembers takes an authentic probe before the receiver does. It reports whether there is news for the partner.
func (p *path) countMembers(own []BondMember, probe probe, through MAC, varied bool) (news bool) {
	replayed := probe.round+overdueAfter < p.newest
	if replayed || len(own)+len(p.theirs.Members)+len(p.memberMissed) == 0 {
		return false
	}
	before := p.silent(p.theirs.Members)
	if probe.round > p.newest {
		p.memberMissed = countRound(p.memberMissed, slices.Concat(own, p.theirs.Members))
		p.unreached, p.bondReached = countRound(p.unreached, own), len(own) > 0
	}
	delete(p.memberMissed, probe.source)
	delete(p.memberMissed, through)
	if !varied {
		delete(p.unreached, through)
	}
	return !slices.Equal(before, p.silent(p.theirs.Members))
}

// silent returns those of either host's members through which no probes arrive here.
func (r *receiver) silent(members []BondMember) (silent []BondMember) {
	for _, m := range members {
		if r.memberMissed[m.Address] >= memberSilentAfter {
			silent = append(silent, m)
		}
	}
	return silent
}

// followBond decides whether the partner has to vary its source address, and reports a change. Once it does, the usual probes alone
// show when that can end.
func (p *path) followBond(own []BondMember) (news bool) {
	if len(own) > 0 && !p.bondReached { // all the usual probes may go to a member that has failed
		p.unreached = countRound(p.unreached, own)
	}
	before := p.vary
	p.vary = slices.ContainsFunc(own, func(m BondMember) bool { return m.MayBeAggregated && p.unreached[m.Address] >= varyAfter })
	return p.vary != before
}

// countRound returns the counts of some members, each one higher, and forgets the others.
func countRound(counts map[MAC]int, members []BondMember) map[MAC]int {
	next := map[MAC]int{}
	for _, m := range members {
		next[m.Address] = counts[m.Address] + 1
	}
	return next
}

// sendVaried sends probes from one half of the sourceVariants, and in the next round from the other.
func (p *Prober) sendVaried(n *network, to MAC) {
	const half = sourceVariants / 2
	for i := range byte(half) {
		p.wire.Send(n.ID, func(source MAC) []byte {
			varied := probe{source: source, sender: p.self, round: p.round}
			return varied.encodeFrom(source.variant(byte(p.round%2)*half+i), to, p.key, n.ID)
		})
	}
}

// variant returns a locally administered address. The variants differ in their lowest bits, which are those that switches hash.
func (m MAC) variant(number byte) MAC {
	sum := sha256.Sum256(m[:])
	sum[0], sum[5] = 0x06, number
	return MAC(sum[:])
}

// silentMembers names the members of this host's bond that receive no probes, or whose own do not arrive.
func (p *Prober) silentMembers(n *network) (names []string) {
	for _, m := range n.Members {
		for _, path := range n.eachPath {
			silent := path.memberMissed[m.Address] >= memberSilentAfter || slices.Contains(path.theirs.Unheard, m)
			if silent && path.partner && !path.verdict.isFault() {
				names = append(names, m.Name)
				break
			}
		}
	}
	return names
}
