package engine

import (
	"holdfast/engine/control"
	"holdfast/engine/model"
	"holdfast/engine/pool"
)

// electorate is what the leader knows when it decides who should learn and who should vote.
//
// A vote moves in two steps: a learner is promoted, and then the voter that is needed least is demoted. A learner is promoted
// only if the second step will pick another member and leave the pool better off, so no move is undone while the facts stay the same.
type electorate struct {
	members          pool.Members
	want             int // voters; 0: as many as suit the pool
	self             model.NodeID
	voters, learners model.NodeSet // of the control log
	silent           model.NodeSet // not heard at present
	badly            model.NodeSet // heard badly
	lost             model.NodeSet // not heard well for so long that somebody else should vote
	stable           model.NodeSet // reachable for long enough to take the vote of a healthy member
	outOfService     model.NodeSet // failed too often
	gone             model.NodeSet // know that they left the pool

	sites [model.MaxNode + 1]model.Site
	vms   []pool.Config
}

// next returns the next change of the control log's members, 0 if all is well. New voters come before old ones go, so
// that there are never fewer than there were. That holds for a member that left the pool, too: two voters cannot do
// without one of them that forgets its log.
func (e *electorate) next() (control.Change, model.NodeID) {
	all := e.members.All()
	want := pool.VotersWanted(all.Len(), e.want)
	if strangers := all &^ (e.voters | e.learners | e.silent); !strangers.Empty() {
		return control.Learn, strangers.First()
	}
	replaceable := e.lost
	if e.healthyLearners().Empty() {
		replaceable &= e.silent // nobody would be heard better
	}
	if staying := e.voters & all &^ replaceable; staying.Len() < want {
		if id := e.candidate(); id != model.NoNode {
			return control.Vote, id
		}
	}
	if e.voters.Len() > want {
		return control.Learn, e.superfluous(e.voters)
	}
	if id := e.betterVoter(); id != model.NoNode {
		return control.Vote, id
	}
	if left := e.learners & e.gone &^ all; !left.Empty() {
		return control.Remove, left.First()
	}
	return 0, model.NoNode
}

// healthyLearners returns the learners that belong to the pool and are heard well.
func (e *electorate) healthyLearners() model.NodeSet {
	return e.learners & e.members.All() &^ (e.silent | e.badly | e.lost)
}

// narrow applies preferences to a choice of members, the most important one first. It skips those that would leave nobody.
func narrow(choice model.NodeSet, preferences ...model.NodeSet) model.NodeSet {
	for _, preferred := range preferences {
		if both := choice & preferred; !both.Empty() {
			choice = both
		}
	}
	return choice
}

// candidate returns the learner that should fill a vacancy, or NoNode if none is heard.
func (e *electorate) candidate() model.NodeID {
	heard := e.learners & e.members.All() &^ e.silent
	return narrow(heard,
		e.healthyLearners(),
		model.Nodes(e.members.Witness), // it shares the fate of no VM
		^e.members.Leaving,
		^e.recoveryHosts(),
	).First()
}

// superfluous returns the one of some voters that is needed least. Among equals it is the one with the highest number.
func (e *electorate) superfluous(voters model.NodeSet) model.NodeID {
	choice := narrow(voters,
		^e.members.All(),
		e.lost,
		e.silent,
		e.crowded(voters).Without(e.self),
		e.recoveryHosts(),
		e.members.Leaving,
		^model.Nodes(e.members.Witness),
		^model.Nodes(e.self), // demoting the leader costs an election
		^e.homes(),
	)
	for choice.Len() > 1 {
		choice = choice.Without(choice.First())
	}
	return choice.First()
}

// betterVoter returns a learner whose vote would protect more than that of a healthy voter, or NoNode. Each such exchange spreads
// the voters more evenly over the sites, or else moves a vote to the witness or away from a recovery host. So they come to an end.
func (e *electorate) betterVoter() model.NodeID {
	if e.voters&(e.silent|e.lost) != 0 {
		return model.NoNode // one more failure during the exchange would cost the quorum
	}
	eligible := e.healthyLearners() & e.homes().With(e.members.Witness) &^ (e.members.Leaving | e.outOfService)
	for promoted := range eligible.All() {
		during := e.voters.With(promoted)
		demoted := e.superfluous(during)
		crowdBefore := e.crowded(e.voters).Len()
		crowdAfter := e.crowded(during.Without(demoted)).Len()
		if crowdAfter < crowdBefore {
			return promoted
		}
		ready := e.stable.Has(promoted) && !e.members.Maintenance.Has(promoted)
		outranks := promoted == e.members.Witness || e.recoveryHosts().Has(demoted)
		if crowdAfter == crowdBefore && promoted != demoted && ready && outranks {
			return promoted
		}
	}
	return model.NoNode
}

// homes returns the hosts that run or mirror a VM, or will do so again after a fail-back.
func (e *electorate) homes() (hosts model.NodeSet) {
	for i := range e.vms {
		hosts |= e.vms[i].Homes | e.vms[i].Former
	}
	return hosts
}

// recoveryHosts returns the hosts that keep recovery copies and nothing else. No VM should depend on them for its quorum.
func (e *electorate) recoveryHosts() (hosts model.NodeSet) {
	for i := range e.vms {
		hosts = hosts.With(e.vms[i].Recovery)
	}
	return hosts &^ e.homes()
}

// crowded returns the voters of a site that has at least two, and without which the others have no quorum. That matters only in a
// pool with a split pair, which survives the loss of a site if the quorum does.
func (e *electorate) crowded(voters model.NodeSet) model.NodeSet {
	if !e.hasSplitPair() {
		return 0
	}
	for id := range voters.All() {
		there := e.atSite(voters, e.sites[id])
		if there.Len() > 1 && 2*there.Len() >= voters.Len() {
			return there
		}
	}
	return 0
}

// atSite returns those of some members that are at a site. Nobody is at NoSite.
func (e *electorate) atSite(members model.NodeSet, site model.Site) (there model.NodeSet) {
	for id := range members.All() {
		if site != model.NoSite && e.sites[id] == site {
			there = there.With(id)
		}
	}
	return there
}

// hasSplitPair reports whether a VM has its homes at two sites.
func (e *electorate) hasSplitPair() bool {
	for i := range e.vms {
		first := e.vms[i].Homes.First()
		here, there := e.sites[first], e.sites[e.vms[i].Partner(first)]
		if here != there && here != model.NoSite && there != model.NoSite {
			return true
		}
	}
	return false
}
