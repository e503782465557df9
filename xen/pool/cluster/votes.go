package cluster

import (
	"holdfast/engine/pool"
	"holdfast/xen/core/events"
)

// reportVoteMoves adds an event when a vote has moved. Every member does so, because the leader that moved it may be the next to fail.
func (c *Cluster) reportVoteMoves() {
	n := c.node
	voters := n.Voters()
	if voters == c.reportedVoters || !n.Decides() { // a daemon that starts passes through earlier states of the log
		return
	}
	if voters.Len() > pool.VotersWanted(n.Pool().Members().All().Len(), n.Settings().Voters) {
		return // the old voter has yet to be demoted
	}
	from, to := c.reportedVoters&^voters, voters&^c.reportedVoters
	c.reportedVoters = voters
	if from.Empty() || to.Empty() {
		return // the pool has only grown or shrunk
	}
	c.cfg.Events.Say(events.VoteMoved, "", "",
		events.List(n.MemberNames(from)), events.List(n.MemberNames(to)), events.List(n.MemberNames(voters)))
}
