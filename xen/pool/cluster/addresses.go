package cluster

import (
	"errors"
	"fmt"
	"maps"
	"net"
	"net/netip"
	"slices"
	"strings"
	"time"

	"holdfast/engine/model"
	"holdfast/xen/core/events"
	"holdfast/xen/core/node"
	"holdfast/xen/core/todo"
	"holdfast/xen/member/link"
)

// A member with new addresses announces them in each handshake, and writes them to the pool's log once it has quorum. For that it has
// to reach somebody. When all members have moved, the log leads nowhere, and Config.Peers bridges the gap.

// probeInterval is how often a member that is not heard is looked for at its address in Config.Peers.
const probeInterval = time.Second

// probe looks for a member at an address whenever it is not heard, until the node ends. It is not for the loop.
func (c *Cluster) probe(name, address string) {
	n := c.node
	for {
		id, to := model.NoNode, ""
		if n.Do(func() { id, to = c.sought(name, address) }) != nil {
			return
		}
		if id != model.NoNode {
			err := c.links.Probe(n.Context(), id, to)
			n.Post(func() { c.wrongPeers[name] = errors.Is(err, link.ErrStranger) })
		}
		if !n.Tick(probeInterval) {
			return
		}
	}
}

// sought returns the member with a name if it is not heard, and its address in Config.Peers with a port.
func (c *Cluster) sought(name, address string) (model.NodeID, string) {
	id := c.node.FindMember(name)
	if heard, _ := c.node.Reach(); id == model.NoNode || heard.Has(id) {
		return model.NoNode, ""
	}
	if _, err := netip.ParseAddrPort(address); err != nil {
		_, port, _ := net.SplitHostPort(c.node.Member(id).Addresses[model.LinkManagement])
		address = net.JoinHostPort(address, port)
	}
	return id, address
}

// peersToDo names the entries of Config.Peers that lead nowhere, while that may be why this member has no quorum.
func (c *Cluster) peersToDo() (items []todo.Item) {
	if c.node.Decides() {
		return nil
	}
	for _, name := range slices.Sorted(maps.Keys(c.cfg.Peers)) {
		id, address := c.sought(name, c.cfg.Peers[name])
		correct := fmt.Sprintf("If that is the wrong address: holdfast address %s=ADDRESS", name)
		switch {
		case c.node.FindMember(name) == model.NoNode:
			text := fmt.Sprintf("%s has an address for %s, which is no member of the pool. Remove it: holdfast address %[2]s=", node.ConfigFile, name)
			items = append(items, todo.PeerUnknown.Item("", name, text))
		case id != model.NoNode && c.wrongPeers[name]:
			text := fmt.Sprintf("the machine at %s is not %s. %s", address, name, correct)
			items = append(items, todo.WrongPeer.Item("", name, text))
		case id != model.NoNode:
			text := fmt.Sprintf("%s does not answer at %s yet. %s", name, address, correct)
			items = append(items, todo.PeerNotFound.Item("", name, text))
		}
	}
	return items
}

// noteAddresses reports a member whose addresses in the pool's log have changed.
func (c *Cluster) noteAddresses(id model.NodeID, m link.Member) {
	before := c.listed[id]
	if c.listed[id] = m; before.Key == "" || before.Key != m.Key || before.Addresses == m.Addresses {
		return
	}
	var changes []string
	for l, address := range m.Addresses {
		if old := before.Addresses[l]; old != address {
			changes = append(changes, fmt.Sprintf("%v from %s to %s", model.Link(l), orNone(old), orNone(address)))
		}
	}
	c.cfg.Events.Say(events.AddressChanged, "", m.Name, strings.Join(changes, ", "))
}

func orNone(address string) string {
	if address == "" {
		return "none"
	}
	return address
}
