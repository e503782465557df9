package netprobe

import "slices"

// memberSilentAfter is a count of rounds. It leaves a bond with a monitor of its own the time to give a member up.
const memberSilentAfter = 30

// BondMember is a NIC that carries a share of a network's traffic, in a bond that does not test its members with LACP.
//
// The network's probes still pass if one member fails silently. So each member sends from an address of its own, and the partner sends
// to each of those addresses. A probe that arrives shows that the others of its round were sent too.
type BondMember struct {
	Name    string `json:"name"`
	Address MAC    `json:"address"`
}

// countMembers takes an authentic probe before the receiver does. It reports whether there is news for the partner.
func (p *path) countMembers(own []BondMember, probe probe, to MAC) (news bool) {
	replayed := probe.round+overdueAfter < p.newest
	if replayed || len(own)+len(p.theirs.Members)+len(p.memberMissed) == 0 {
		return false
	}
	before := p.silent(p.theirs.Members)
	if probe.round > p.newest {
		missed := map[MAC]int{}
		for _, m := range slices.Concat(own, p.theirs.Members) {
			missed[m.Address] = p.memberMissed[m.Address] + 1
		}
		p.memberMissed = missed
	}
	delete(p.memberMissed, probe.source)
	delete(p.memberMissed, to)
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

// bondFault reports whether this host's bond loses probes, and names the members whose own do not arrive. Lost probes to a member do
// not single it out, because a switch that aggregates the links chooses among them by a hash.
func (p *Prober) bondFault(n *network) (loses bool, unheard []string) {
	for id, path := range n.eachPath {
		if !p.expects(id, path) || path.verdict.isFault() {
			continue
		}
		loses = loses || len(path.silent(n.Members)) > 0
		for _, m := range n.Members {
			if slices.Contains(path.theirs.Unheard, m) && !slices.Contains(unheard, m.Name) {
				loses, unheard = true, append(unheard, m.Name)
			}
		}
	}
	return loses, unheard
}
