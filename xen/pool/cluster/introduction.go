package cluster

import (
	"context"
	"time"

	"holdfast/engine/model"
	"holdfast/xen/member/link"
)

// Only the leader sends the log, and only the log has the members' keys. A member that was away while the present leader joined would
// therefore refuse the one machine that can tell it of that join. So it asks a member that it knows to introduce the leader.

const (
	methodLeader = "cluster.leader"
	// introductionInterval is how often a member without a leader asks.
	introductionInterval = 5 * time.Second
	// introductionLife is how long an answer counts. After that only the log decides again, also whether that member has left.
	introductionLife = time.Minute
)

// introduction is the leader, as a member with quorum knows it. The zero value is none.
type introduction struct {
	ID      model.NodeID `json:"id"`
	Member  link.Member  `json:"member"`
	Applied uint64       `json:"applied"` // how far the informant's log has come
}

func (c *Cluster) answerLeader(context.Context, model.NodeID, *struct{}) (*introduction, error) {
	n, leader := c.node, &introduction{}
	return leader, n.Do(func() {
		if m, described := n.Described(n.Leader()); described && c.hasLeader() {
			*leader = introduction{n.Leader(), m, n.Pool().Applied()}
		}
	})
}

// hasLeader asks for more than quorum, which a member also has if it hears most of the voters that its old log names.
func (c *Cluster) hasLeader() bool {
	heard, _ := c.node.Reach()
	return c.node.Decides() && heard.Has(c.node.Leader())
}

// seekLeader returns when the node ends.
func (c *Cluster) seekLeader() {
	for n := c.node; n.Tick(introductionInterval); {
		var informants model.NodeSet
		if n.Do(func() {
			if heard, _ := n.Reach(); !c.hasLeader() && !c.Withdrawn() {
				informants = heard.Without(n.Self()) &^ c.trust.departed
			}
		}) != nil {
			return
		}
		for id := range informants.All() {
			leader, err := Ask[struct{}, introduction](n.Context(), c, id, methodLeader, &struct{}{}, 0)
			if err == nil && leader.ID != model.NoNode && leader.ID <= model.MaxNode {
				n.Post(func() { c.introduce(*leader) })
			}
		}
	}
}

// introduce trusts a leader whose key the log does not have yet. Only an informant that is ahead of this member's log counts, and of
// several the one that is furthest. So no key that the log has revoked is trusted again.
func (c *Cluster) introduce(leader introduction) {
	t := &c.trust
	logged, _ := c.node.Described(leader.ID)
	isNews := leader.Applied > c.node.Pool().Applied() && leader.Applied >= t.introduced.Applied
	if !isNews || logged.Key == leader.Member.Key || leader.ID == c.node.Self() {
		return
	}
	t.introduced, t.introducedUntil = leader, time.Now().Add(introductionLife)
	c.updateTrust()
}

// expireIntroduction ends one as soon as the log has come as far as the informant's, or its time is over.
func (c *Cluster) expireIntroduction() {
	if t := &c.trust; c.node.Pool().Applied() >= t.introduced.Applied || time.Now().After(t.introducedUntil) {
		t.introduced, t.introducedUntil = introduction{}, time.Time{}
	}
}

// isIntroduced reports whether a member is trusted without the log.
func (t *trust) isIntroduced(id model.NodeID) bool { return id == t.introduced.ID }
