package netprobe

import "holdfast/engine/model"

// SpotResult says whether a host's networks work at this moment. It is sent to other hosts, so its values must not change.
type SpotResult uint8

// The results of a spot check.
const (
	SpotUnknown SpotResult = iota // there is no referee, or only some networks have had an answer
	SpotSilent                    // no referee has answered
	SpotPassed                    // one has, on each network that has any
)

// BeginSpotCheck asks all referees at once, outside any inquiry, for a partner that has lost its carrier. It returns the members to
// ping, as in a Plan, and whether there is any referee.
func (p *Prober) BeginSpotCheck(partner model.NodeID) (ping model.NodeSet, asked bool) {
	p.receive() // earlier answers do not count
	members := p.pool.Referees.Without(partner)
	for _, n := range p.networks {
		n.spotAsked, n.spotAnswered = len(n.neighbours) > 0, false
		for _, neighbour := range n.neighbours {
			p.askNeighbour(n, neighbour)
		}
		if n.SharesManagement && members != 0 {
			n.spotAsked, ping = true, members
		}
		asked = asked || n.spotAsked
	}
	return ping, asked
}

// SpotCheck returns the result so far.
func (p *Prober) SpotCheck() SpotResult {
	p.receive()
	var answered, silent bool
	for _, n := range p.networks {
		answered = answered || n.spotAnswered
		silent = silent || n.spotAsked && !n.spotAnswered
	}
	switch {
	case answered && !silent:
		return SpotPassed
	case silent && !answered:
		return SpotSilent
	}
	return SpotUnknown
}
