package cluster

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"holdfast/engine/model"
	"holdfast/xen/core/events"
	"holdfast/xen/core/node"
	"holdfast/xen/core/todo"
	"holdfast/xen/member"
	"holdfast/xen/member/link"
)

// refusals are the clones that this member's links refuse, and the refusals that it meets itself.
type refusals struct {
	clones map[clone]time.Time // when each was last refused

	last link.Refusal // of this machine
	by   model.NodeID
	at   time.Time

	// withdrawn is why this machine has stopped sending and receiving messages, or nil. It keeps connecting, so that the
	// members keep reporting it.
	withdrawn *link.Refusal
}

// clone is a second machine with a member's key.
type clone struct {
	of      model.NodeID
	address string
}

// Withdrawn reports whether this machine knows that it is a clone. It must then send no messages.
func (c *Cluster) Withdrawn() bool { return c.refusals.withdrawn != nil }

// recent reports whether a refusal at some time still counts. Members try to connect several times within Config.Silence.
func (c *Cluster) recent(at time.Time) bool { return time.Since(at) < 3*c.cfg.Silence }

// sawClone notes that a second machine with a member's key was refused.
func (c *Cluster) sawClone(of model.NodeID, r link.Refusal) {
	seen := c.refusals.clones
	maps.DeleteFunc(seen, func(_ clone, at time.Time) bool { return !c.recent(at) })
	name, second := c.node.MemberName(of), clone{of, r.Refused}
	if _, known := seen[second]; !known {
		c.node.Log().Warn("a second machine has a member's key", "member", name, "address", r.Refused)
		c.cfg.Events.Say(events.Clone, "", name, events.Sentence(c.node, cloneAdvice(name, r.Refused)))
	}
	seen[second] = time.Now()
}

func cloneAdvice(name, address string) string {
	return fmt.Sprintf("a second machine at %s has the key of %s and is refused as a clone. Switch it off, or run holdfast status there.", address, name)
}

// wasRefused notes that a member refuses this machine. A clone that is not at the addresses in the pool's log withdraws for good,
// or it would take over during the member's next reboot. Of two machines at the same addresses neither does, because members may
// disagree about which of them came first.
func (c *Cluster) wasRefused(by model.NodeID, refusal link.Refusal) {
	r, n := &c.refusals, c.node
	isNew := !c.recent(r.at) || r.last.Reason != refusal.Reason
	r.last, r.by, r.at = refusal, by, time.Now()
	if refusal.Reason == link.Clone && r.withdrawn == nil && c.Moved() && !n.Decides() {
		r.withdrawn = &refusal
		c.disk.Add(func() {
			if err := member.MarkClone(c.cfg.State, refusal); err != nil {
				n.Log().Error("cannot record that this machine is a clone", "error", err)
			}
		})
	}
	if isNew {
		text := c.describeRefusal(refusal)
		n.Log().Error(text, "refused by", n.MemberName(by))
		c.cfg.Events.Say(events.Excluded, "", n.SelfName(), text)
	}
}

// describeRefusal says what a refusal means for this machine.
func (c *Cluster) describeRefusal(r link.Refusal) string {
	self := c.node.Contacts()[c.node.Self()].Name
	switch r.Reason {
	case link.Clone:
		return fmt.Sprintf("This machine is a clone of %s, which is running at %s. The pool refuses it, and it starts no VM.", self, r.Member)
	case link.Departed:
		return self + " has left the pool, and its key is revoked."
	}
	return fmt.Sprintf("The pool refuses this machine: %s.", r.Reason)
}

// refusal returns why this machine is kept out of the pool, or nil.
func (c *Cluster) refusal() *link.Refusal {
	r := &c.refusals
	if heard, _ := c.node.Reach(); r.withdrawn == nil && c.recent(r.at) && !c.node.Decides() && !heard.Has(r.by) {
		return &r.last
	}
	return r.withdrawn
}

// Exclusion tells operators why this machine is kept out of the pool. It returns "" if it is not.
func (c *Cluster) Exclusion() string {
	if r := c.refusal(); r != nil {
		return c.describeRefusal(*r)
	}
	return ""
}

// Clones returns the addresses of the refused machines that have a member's key.
func (c *Cluster) Clones(id model.NodeID) (addresses []string) {
	if r := c.refusal(); id == c.node.Self() && r != nil && r.Reason == link.Clone {
		return []string{r.Refused}
	}
	for second, at := range c.refusals.clones {
		if second.of == id && c.recent(at) {
			addresses = append(addresses, second.address)
		}
	}
	slices.Sort(addresses)
	return addresses
}

// Moved reports whether this machine's addresses differ from those in the pool's log.
func (c *Cluster) Moved() bool {
	listed, found := c.node.Described(c.node.Self())
	return found && listed.Addresses != c.node.Contacts()[c.node.Self()].Addresses
}

// IdentityToDo returns what an operator has to do about clones, revoked keys and changed addresses.
func (c *Cluster) IdentityToDo() (items []todo.Item) {
	n := c.node
	rejoin := fmt.Sprintf("to make this machine a new member, remove identity.json from %s, restart holdfastd, and run holdfast invite on a member.", c.cfg.State)
	switch {
	case c.Withdrawn():
		replace := fmt.Sprintf("to make it replace %s, switch the original off permanently, remove %s here, and restart holdfastd.", n.SelfName(), member.ClonePath(c.cfg.State))
		return []todo.Item{todo.Excluded.Item("", n.SelfName(), rejoin), todo.Excluded.Item("", n.SelfName(), replace)}
	case c.refusal() != nil:
		return []todo.Item{todo.Excluded.Item("", n.SelfName(), rejoin)}
	case c.Moved() && !n.Decides():
		listed, _ := n.Described(n.Self())
		addresses := slices.DeleteFunc(listed.Addresses[:], func(a string) bool { return a == "" })
		text := fmt.Sprintf("the addresses of %s have changed, and the pool still has the old ones: %s. It is updated as soon as %[1]s has quorum. "+
			"Check routes and firewalls, or put the old addresses back in %[3]s. If other members have new addresses too, name them: holdfast address NAME=ADDRESS",
			n.SelfName(), strings.Join(addresses, ", "), node.ConfigFile)
		items = append(items, todo.AddressesChanged.Item("", n.SelfName(), text))
	}
	items = append(items, c.peersToDo()...)
	for id := range n.Pool().Members().All().All() {
		for _, address := range c.Clones(id) {
			items = append(items, todo.Clone.Item("", n.MemberName(id), cloneAdvice(n.MemberName(id), address)))
		}
	}
	return items
}
