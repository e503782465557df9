package daemon

import (
	"errors"
	"time"

	"holdfast/engine/model"
	"holdfast/xen/link"
)

// trust is what this member accepts from whom. It follows from the pool's log, and belongs to the loop.
//
//	a member                     everything
//	left, and still votes        heartbeats and the control log only, because the quorum needs it
//	left a moment ago            the same, so that it learns that it has left
//	left                         nothing: its key is revoked and its connections are closed
type trust struct {
	applied uint64 // the state of the log that all this follows from
	voters  model.NodeSet

	joined   bool                       // the log has come as far as this member's own joining
	needed   model.NodeSet              // the other members and voters
	departed model.NodeSet              // those that have left, voters or not
	revokeAt map[model.NodeID]time.Time // when grace periods end
}

// errDeparted is the reason for refusing a request of a member that has left.
var errDeparted = errors.New("it does not belong to the pool any more")

// accepts reports whether a message may reach the engine.
func (t *trust) accepts(m *model.Message) bool {
	switch m.Kind {
	case model.MsgHeartbeat, model.MsgControl, model.MsgAnswer:
		return true
	}
	return !t.departed.Has(m.From)
}

// requireMember fails unless a peer belongs to the pool. It must not be called in the loop.
func (d *Daemon) requireMember(id model.NodeID) error {
	var departed bool
	if err := d.inLoop(func() { departed = d.trust.departed.Has(id) }); err != nil {
		return err
	}
	if departed {
		return errDeparted
	}
	return nil
}

// followLog brings the trust up to date if the log has moved, or a grace period is over.
func (d *Daemon) followLog() {
	t := &d.trust
	due := t.applied != d.node.Pool().Applied() || t.voters != d.node.Voters()
	for _, end := range t.revokeAt {
		due = due || time.Now().After(end)
	}
	if due && d.net != nil {
		d.updateTrust()
	}
}

// updateTrust tells the links whose keys count.
func (d *Daemon) updateTrust() {
	t, self, leavers := &d.trust, d.cfg.Engine.ID, d.leavers()
	t.applied, t.voters = d.node.Pool().Applied(), d.node.Voters()
	own, _ := d.described(self)
	key := d.cfg.Members[self].Key
	t.joined = t.joined || own.Key == key || leavers[self].Key == key

	members, neededBefore := d.node.Pool().Members().All(), t.needed
	t.needed, t.departed = 0, 0
	for id := model.NodeID(1); id <= model.MaxNode; id++ {
		m, described := d.described(id)
		_, contact := d.cfg.Members[id]
		_, known := d.net.Known(id)
		switch {
		case id == self:
		case contact && !t.joined: // a log that is still being learnt is older than the contacts
			t.needed = t.needed.With(id)
		case members.Has(id) && (described || id == d.cfg.Engine.Hosts.First()): // the founder describes itself later
			t.needed = t.needed.With(id)
			if described {
				d.net.Know(id, m)
			}
		case t.voters.Has(id) && !members.Has(id):
			t.needed, t.departed = t.needed.With(id), t.departed.With(id)
			if m, written := leavers[id]; written {
				d.net.Know(id, m)
			}
		case known:
			t.departed = t.departed.With(id)
		}
	}
	d.revoke(t.departed&^t.needed, neededBefore)
}

// revoke revokes the keys of members that have left, after a grace period for those that were needed until now.
func (d *Daemon) revoke(departed, neededBefore model.NodeSet) {
	ends := map[model.NodeID]time.Time{}
	for ; !departed.Empty(); departed = departed.Without(departed.First()) {
		id := departed.First()
		switch end := d.trust.revokeAt[id]; {
		case neededBefore.Has(id):
			ends[id] = time.Now().Add(2 * d.cfg.Silence)
		case time.Now().Before(end):
			ends[id] = end
		default:
			d.net.Revoke(id)
		}
	}
	d.trust.revokeAt = ends
}

// described returns a member as its document in the pool's log has it.
func (d *Daemon) described(id model.NodeID) (m link.Member, found bool) {
	found = d.read(model.DocumentKey{Node: id, Number: documentMember}, &m)
	return m, found && m.Key != ""
}
