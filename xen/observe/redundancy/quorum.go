package redundancy

import (
	"fmt"

	"holdfast/engine/model"
	"holdfast/xen/core/events"
)

// able returns the voters that are known to be able to vote now.
func (e *Evidence) able() model.NodeSet {
	return e.Voters & e.Heard & e.Answered &^ (e.CatchingUp | e.unableToVote())
}

// expiringVotes returns the voters that are leaving the pool, or have left it, if too few members stay to take their votes over. Such a
// vote ends without an operator, perhaps between the loss of a host and the failover, so nothing may count on it.
func (e *Evidence) expiringVotes() model.NodeSet {
	const fewestToSurviveALoss = 3
	staying := e.Members.All() &^ e.Members.Leaving
	if staying.Len() >= fewestToSurviveALoss {
		return 0
	}
	return e.Voters &^ staying
}

// quorumSize returns how many voters a decision takes.
func (e *Evidence) quorumSize() int { return e.Voters.Len()/2 + 1 }

// quorum reports whether the pool can decide. The engine also takes a non-voter's word that it hears a majority. That is too little
// for a status, because a non-voter gets only rare heartbeats from the voters, and notices their loss much later.
// The engine also counts a voter that has lost its log, because heartbeats do not show that.
func (e *Evidence) quorum() bool {
	voting := e.Voters &^ e.Abstaining
	if !e.Decides || e.Heard&^voting == 0 {
		return e.Decides
	}
	for id := range (e.Voters & e.Heard).With(e.Self).All() {
		if (e.Hears[id] & voting).Len() >= e.quorumSize() {
			return true
		}
	}
	return false
}

// Deadlocked returns the voters that cannot vote, if the voters that are heard are a majority only with them. They can catch up only
// with a leader, which then cannot be elected.
func (e *Evidence) Deadlocked() model.NodeSet {
	heard := e.Voters & e.Heard
	if heard.Len() < e.quorumSize() || (heard&^e.Abstaining).Len() >= e.quorumSize() {
		return 0
	}
	return heard & e.Abstaining
}

// deciders returns the members that could have a decision made right after one is lost: those that are in contact with a voter
// which is in contact with a majority. Counting the voters is not enough, because the lost member may be all that connects them.
// Other members take the place of a lost voter only by such a decision, so they do not count.
func (j *judge) deciders(lost model.NodeID) (members model.NodeSet) {
	if !j.Quorum {
		return 0
	}
	able := j.able().Without(lost) &^ j.expiringVotes()
	for leader := range able.All() {
		contacts := model.Nodes(leader)
		for id := range (j.Hears[leader] & j.Heard).Without(lost).All() {
			if j.Hears[id].Has(leader) {
				contacts = contacts.With(id)
			}
		}
		if (contacts & able).Len() >= j.quorumSize() {
			members |= contacts
		}
	}
	return members
}

// neededForQuorum returns the members whose loss would leave the pool without quorum.
func (j *judge) neededForQuorum() (needed model.NodeSet) {
	for id := range ((j.Members.All() | j.Voters) & j.Heard).All() {
		if j.decideWithout[id].Empty() {
			needed = needed.With(id)
		}
	}
	return needed
}

// untilQuorum completes "until …" with what would restore quorum. Members that do not vote are of no help.
func (e *Evidence) untilQuorum() string {
	silent := e.Voters &^ e.Heard
	lacking := e.quorumSize() - (e.Voters & e.Heard &^ e.CatchingUp).Len()
	switch names := e.names(silent); {
	case lacking <= 0 || lacking > len(names):
		return "enough voters are in contact and have caught up with the pool's log"
	case lacking == 1:
		return either(names) + " is back"
	case lacking == len(names):
		return events.List(names) + " are back"
	default:
		return fmt.Sprintf("%d of %s are back", lacking, events.List(names))
	}
}
