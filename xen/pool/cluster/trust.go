package cluster

import (
	"errors"
	"time"

	"holdfast/engine/model"
)

// trust is what this member accepts from whom. It follows from the pool's log.
//
//	a member                     everything
//	left, and still votes        heartbeats and the control log only, because the quorum needs it
//	left a moment ago            the same, so that it learns that it has left
//	left                         nothing: its key is revoked and its connections are closed
type trust struct {
	valid   bool   // it has been computed
	applied uint64 // from this state of the log
	voters  model.NodeSet

	joined   bool                       // the log has come as far as this member's own joining
	needed   model.NodeSet              // the other members and voters
	departed model.NodeSet              // those that have left, voters or not
	revokeAt map[model.NodeID]time.Time // when grace periods end

	introduced      introduction // a leader that this member's log does not have yet
	introducedUntil time.Time    // zero: there is none
}

// errDeparted is the reason for refusing a request of a member that has left.
var errDeparted = errors.New("the member has left the pool")

// Accepts reports whether a message may reach the engine.
func (c *Cluster) Accepts(m *model.Message) bool {
	switch m.Kind {
	case model.MsgHeartbeat, model.MsgControl, model.MsgAnswer:
		return true
	}
	return !c.trust.departed.Has(m.From)
}

// requireMember fails if a peer has left the pool. It is not for the loop.
func (c *Cluster) requireMember(id model.NodeID) error {
	var departed bool
	if err := c.node.Do(func() { departed = c.trust.departed.Has(id) }); err != nil {
		return err
	}
	if departed {
		return errDeparted
	}
	return nil
}

// followLog updates the trust if the log has advanced, or a grace period is over.
func (c *Cluster) followLog() {
	t := &c.trust
	due := !t.valid || t.applied != c.node.Pool().Applied() || t.voters != c.node.Voters()
	due = due || !t.introducedUntil.IsZero() && time.Now().After(t.introducedUntil)
	for _, end := range t.revokeAt {
		due = due || time.Now().After(end)
	}
	if due {
		c.updateTrust()
	}
}

// updateTrust tells the links which keys are valid.
func (c *Cluster) updateTrust() {
	t, n := &c.trust, c.node
	self, leavers := n.Self(), n.Leavers()
	t.valid, t.applied, t.voters = true, n.Pool().Applied(), n.Voters()
	own, _ := n.Described(self)
	key := n.Contacts()[self].Key
	t.joined = t.joined || own.Key == key || leavers[self].Key == key

	c.expireIntroduction()
	members, neededBefore := n.Pool().Members().All(), t.needed
	t.needed, t.departed = 0, 0
	for id := model.NodeID(1); id <= model.MaxNode; id++ {
		m, described := n.Described(id)
		_, contact := n.Contacts()[id]
		_, known := c.links.Known(id)
		c.noteAddresses(id, m)
		switch {
		case id == self:
		case t.isIntroduced(id):
			t.needed = t.needed.With(id)
			c.links.Know(id, t.introduced.Member)
		case contact && !t.joined: // a log that is still catching up is older than the contacts
			t.needed = t.needed.With(id)
		case members.Has(id) && (described || id == n.Settings().Hosts.First()): // the founder describes itself later
			t.needed = t.needed.With(id)
			if described {
				c.links.Know(id, m)
			}
		case t.voters.Has(id) && !members.Has(id):
			t.needed, t.departed = t.needed.With(id), t.departed.With(id)
			if m, written := leavers[id]; written {
				c.links.Know(id, m)
			}
		case known:
			t.departed = t.departed.With(id)
		}
	}
	c.forgetClocks(t.departed)
	c.revoke(t.departed&^t.needed, neededBefore)
}

// revoke revokes the keys of members that have left, after a grace period for those that were needed until now.
func (c *Cluster) revoke(departed, neededBefore model.NodeSet) {
	ends := map[model.NodeID]time.Time{}
	for id := range departed.All() {
		switch end := c.trust.revokeAt[id]; {
		case neededBefore.Has(id):
			ends[id] = time.Now().Add(2 * c.cfg.Silence)
		case time.Now().Before(end):
			ends[id] = end
		default:
			c.links.Revoke(id)
		}
	}
	c.trust.revokeAt = ends
}
