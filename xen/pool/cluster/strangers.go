package cluster

import (
	"fmt"
	"maps"
	"net"
	"slices"
	"strings"
	"time"

	"holdfast/engine/model"
	"holdfast/xen/core/events"
	"holdfast/xen/core/node"
	"holdfast/xen/core/todo"
	"holdfast/xen/member/link"
)

const (
	// strangerExpiry is how long a stranger counts as present after it was last seen. Members try to connect every second.
	strangerExpiry = 30 * time.Second
	// strangerGrace is how long it may take until all members know the key of one that has just joined.
	strangerGrace = 10 * time.Second
)

// sighting is when a stranger, which is a machine with an unexpected key, was first and last seen.
type sighting struct{ first, last time.Time }

// confirmed reports whether the stranger has been around for too long to be a new member.
func (s sighting) confirmed() bool { return s.last.Sub(s.first) > strangerGrace }

// sawStranger notes that a stranger answers at the address of a member, or, if of is model.NoNode, connects to this one.
func (c *Cluster) sawStranger(l model.Link, of model.NodeID, address string, reason error) {
	n := c.node
	if of != model.NoNode && !n.Pool().Members().All().Has(of) && !c.trust.isIntroduced(of) {
		c.links.Know(of, link.Member{}) // it left, and another machine has its address by now: stop dialling it
		return
	}
	if host, _, err := net.SplitHostPort(address); err == nil {
		address = host
	}
	text := fmt.Sprintf("a machine with an unknown key connects from %s on %s. It belongs to another pool or was reinstalled. Remove it from this network, or correct its addresses in %s", address, l, node.ConfigFile)
	if of != model.NoNode {
		text = fmt.Sprintf("the machine at %s on %s is not %s: it belongs to another pool or was reinstalled. Check the addresses of both", address, l, n.MemberName(of))
	}
	item := todo.Stranger.Item("", n.MemberName(of), text+".")
	now := time.Now()
	maps.DeleteFunc(c.strangers, func(_ todo.Item, s sighting) bool { return now.Sub(s.last) > strangerExpiry })
	before, seen := c.strangers[item]
	if !seen {
		before.first = now
	}
	s := sighting{before.first, now}
	c.strangers[item] = s
	if s.confirmed() && !before.confirmed() {
		n.Log().Warn("a peer has an unexpected key", "address", address, "network", l, "reason", reason)
		c.cfg.Events.Say(events.Stranger, "", n.MemberName(of), capitalize(text)+".")
	}
}

func (c *Cluster) strangersToDo() (items []todo.Item) {
	for item, s := range c.strangers {
		if s.confirmed() && time.Since(s.last) < strangerExpiry {
			items = append(items, item)
		}
	}
	slices.SortFunc(items, func(a, b todo.Item) int { return strings.Compare(a.Text, b.Text) })
	return items
}

// capitalize turns an item of the to-do list into the text of an event.
func capitalize(text string) string { return strings.ToUpper(text[:1]) + text[1:] }
