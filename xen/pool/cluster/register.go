package cluster

import (
	"cmp"
	"maps"
	"time"

	"holdfast/engine/model"
	"holdfast/xen/core/node"
	"holdfast/xen/hypervisor"
)

// CheckInterval is how often a member checks that what the pool knows of it is still true.
const CheckInterval = 5 * time.Second

// OnRegister adds a source of commands that this member submits on its own, once the pool's log describes it correctly. next is called in the
// loop, until it returns a zero command, and again every CheckInterval.
func (c *Cluster) OnRegister(next func() model.Command) { c.pending = append(c.pending, next) }

// SetRelease sets the software and processor that this host publishes in the pool's log.
func (c *Cluster) SetRelease(r hypervisor.Release) {
	if r != c.release {
		c.release = r
		c.wakeRegister()
	}
}

// ReleasePending reports whether the pool's log has yet to get what SetRelease has set.
func (c *Cluster) ReleasePending() bool {
	return c.release != hypervisor.Release{} && c.release != c.node.Release(c.node.Self())
}

// register writes to the pool's log what perhaps only this member knows.
func (c *Cluster) register() {
	n := c.node
	var command model.Command
	for n.Do(func() { command = c.nextCommand() }) == nil {
		if command.Kind != 0 && n.Commit(n.Context(), command) == nil {
			continue
		}
		select {
		case <-time.After(CheckInterval):
		case <-c.outdated:
		case <-n.Context().Done():
		}
	}
}

func (c *Cluster) notice(n *model.Notice) {
	// A host takes no twin until its release is in the log. One that has just joined can write it as soon as it gets documents.
	if n.Kind == model.NoticeLeft || n.Kind == model.NoticeDocument && c.ReleasePending() {
		c.wakeRegister()
	}
}

func (c *Cluster) wakeRegister() {
	select {
	case c.outdated <- struct{}{}:
	default:
	}
}

// nextCommand returns the command for the first thing that the pool's log lacks: this member's addresses and release, the founder's
// invitations, the members that have left and still vote. It returns a zero command if nothing is missing.
func (c *Cluster) nextCommand() model.Command {
	n := c.node
	if !n.Pool().Members().All().Has(n.Self()) {
		return model.Command{}
	}
	key := model.DocumentKey{Node: n.Self(), Number: node.DocumentMember}
	var stored node.MemberDocument
	now := node.MemberDocument{Member: n.Contacts()[n.Self()], Release: c.release, Protocol: model.NewestProtocol()}
	described := n.Read(key, &stored)
	now.Release = cmp.Or(now.Release, stored.Release) // until the toolstack has answered; an unknown processor would suit every guest
	if stored.Name == node.ReplacedName(now.Name, n.Self()) && c.checkName(now.Name) != nil {
		now.Name = stored.Name // another machine took its name while it was away
	}
	if !described || stored != now {
		return n.Write(key, now)
	}
	if len(c.cfg.Invitations) > 0 && n.Pool().Document(invitationsKey).Revision == 0 {
		return n.Write(invitationsKey, c.cfg.Invitations)
	}
	if now := c.leavers(); !maps.Equal(now, n.Leavers()) {
		return n.Write(node.LeaversKey, now)
	}
	for _, next := range c.pending {
		if command := next(); command.Kind != 0 {
			return command
		}
	}
	return model.Command{}
}

// leavers returns what their document should hold. A key stays there only while its member votes.
func (c *Cluster) leavers() node.Leavers {
	stored, now := c.node.Leavers(), node.Leavers{}
	for id := range c.node.LeftVoters().All() {
		m, known := stored[id]
		if !known {
			m, known = c.links.Known(id)
		}
		if known {
			now[id] = m
		}
	}
	return now
}
