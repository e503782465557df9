package engine

import (
	"holdfast/engine/control"
	"holdfast/engine/model"
	"holdfast/engine/pool"
)

// electorate is what the leader knows when it decides who should learn and who should vote.
type electorate struct {
	members          pool.Members
	want             int // voters; 0: as many as suit the pool
	self             model.NodeID
	voters, learners model.NodeSet // of the control log
	silent           model.NodeSet // not heard at present
	badly            model.NodeSet // heard badly
	lost             model.NodeSet // not heard well for so long that somebody else should vote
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
	lost := e.lost
	if able := e.learners & all &^ e.silent &^ e.badly; able.Empty() {
		lost &= e.silent // nobody would be heard better
	}
	able := e.voters & all &^ lost
	if able.Len() < want {
		if id := e.candidate(); id != model.NoNode {
			return control.Vote, id
		}
	}
	if e.voters.Len() > want {
		return control.Learn, e.superfluous()
	}
	if id := e.counterweight(); id != model.NoNode {
		return control.Vote, id
	}
	if left := e.learners & e.gone &^ all; !left.Empty() {
		return control.Remove, left.First()
	}
	return 0, model.NoNode
}

// candidate returns the learner that should vote next. That is the witness, because it shares the fate of no VM, else
// the lowest host that is heard and stays. One that is leaving votes if there is nobody else, because its copies may
// need long to find another place.
func (e *electorate) candidate() model.NodeID {
	able := e.learners & e.members.All() &^ e.silent
	if well := able &^ e.badly; !well.Empty() {
		able = well
	}
	if able.Has(e.members.Witness) {
		return e.members.Witness
	}
	if staying := able &^ e.members.Leaving; !staying.Empty() {
		return staying.First()
	}
	return able.First()
}

// at returns the voters at the site of a host, if it has one.
func (e *electorate) at(host model.NodeID) (voters model.NodeSet) {
	for id := range e.voters.All() {
		if e.sites[host] != model.NoSite && e.sites[id] == e.sites[host] {
			voters = voters.With(id)
		}
	}
	return voters
}

// crowded returns the voters of a site that has at least two, and without which the others have no quorum.
func (e *electorate) crowded() model.NodeSet {
	for id := range e.voters.All() {
		if there := e.at(id); there.Len() > 1 && 2*there.Len() >= e.voters.Len() {
			return there
		}
	}
	return 0
}

// counterweight returns a learner that should vote in place of a host at a crowded site: a split pair survives the loss of a site only
// if the quorum does. Each such exchange spreads the voters more evenly, so they come to an end.
func (e *electorate) counterweight() model.NodeID {
	crowd := e.crowded().Len()
	if crowd == 0 || e.voters&(e.silent|e.lost) != 0 {
		return model.NoNode
	}
	for id := range (e.learners & e.members.Staying() &^ e.silent &^ e.badly &^ e.lost).All() {
		if e.at(id).Len()+1 < crowd && e.splits(id) {
			return id
		}
	}
	return model.NoNode
}

// splits reports whether a host is one half of a pair at two sites. Others, such as a distant recovery host, would only slow decisions down.
func (e *electorate) splits(host model.NodeID) bool {
	for i := range e.vms {
		here, there := e.sites[host], e.sites[e.vms[i].Partner(host)]
		if here != there && here != model.NoSite && there != model.NoSite {
			return true
		}
	}
	return false
}

// superfluous returns the voter that is needed least: one that left, is lost or is about to leave, else the highest
// host that does not lead, at a crowded site if there is one.
func (e *electorate) superfluous() model.NodeID {
	if left := e.voters &^ e.members.All(); !left.Empty() {
		return left.First()
	}
	if lost := e.voters & e.lost; !lost.Empty() {
		return lost.First()
	}
	rest := e.voters & e.members.Leaving
	if rest.Empty() {
		rest = e.crowded().Without(e.self)
	}
	if rest.Empty() {
		rest = e.voters.Without(e.members.Witness).Without(e.self)
	}
	for rest.Len() > 1 {
		rest = rest.Without(rest.First())
	}
	return rest.First()
}
