// Package cluster connects a member to the others, and decides whom it trusts. It admits new members, revokes the keys of those that
// left, notices clones, strangers and wrong clocks, keeps this member's entry in the pool's log up to date, and carries requests
// between members. It knows nothing of guests: requests about them go to the handlers given to OnRequest.
//
// The node's loop owns all state. Methods are for the loop, unless their comment says otherwise.
//
// The wiring calls [Open], then OnRequest and OnRegister, before it starts the node. It runs Run in a goroutine, and calls Close after
// the node has stopped.
package cluster

import (
	"context"
	"crypto/ed25519"
	"fmt"
	"net"
	"slices"
	"time"

	"holdfast/engine/model"
	"holdfast/engine/pool"
	"holdfast/xen/base/worker"
	"holdfast/xen/core/events"
	"holdfast/xen/core/node"
	"holdfast/xen/core/todo"
	"holdfast/xen/hypervisor"
	"holdfast/xen/member"
	"holdfast/xen/member/link"
)

// Config is what a Cluster needs.
type Config struct {
	Node   *node.Node
	Events *events.Log

	Pool    string // the pool's name
	Version string // the program's
	State   string // the folder for what must survive a power cut
	// Invitations are those that the founder made before the pool existed.
	Invitations []member.Invitation
	// HasGroup, if set, reports whether a group of VMs has a name. It is called in the loop.
	HasGroup func(name string) bool
	// Peers are further addresses at which other members may be.
	Peers member.Peers
	// Clock is the machine's wall clock.
	Clock func() time.Time

	// These are passed on to link.Config.
	Key           ed25519.PrivateKey
	Boot          string
	Silence, Poll time.Duration
	Network       link.Network
	Cable         func(model.Link, net.Conn) error

	// Throttle, if set, may delay a message before it reaches the loop.
	Throttle func(*model.Message)
	// Message is called in the loop for each message that Accepts allows, unless this machine has withdrawn.
	Message func(model.Link, *model.Message)
	// Stream is called outside the loop with a connection that a member opened. It closes the connection.
	Stream func(model.NodeID, net.Conn)
	// Recovery is like Stream for a connection with writes for a recovery copy. deliver takes its messages, as if a link had brought them.
	Recovery func(from model.NodeID, conn net.Conn, deliver func(*model.Message))
}

// Cluster is this member's side of its relations with the others.
type Cluster struct {
	// These do not change once the node runs.
	cfg      Config
	node     *node.Node
	links    *link.Net
	handlers []func(context.Context, *Request, *Reply)
	streams  map[string]streamHandler
	pending  []func() model.Command // see OnRegister
	outdated chan struct{}          // wakes register
	disk     *worker.Queue          // writes the clone mark

	conns   connPool // for Call
	windows windows

	release   hypervisor.Release
	trust     trust
	refusals  refusals
	strangers map[todo.Item]sighting
	clocks    [model.MaxNode + 1]clockReading

	listed     [model.MaxNode + 1]link.Member // as the pool's log had them last
	wrongPeers map[string]bool                // a stranger answers at this member's address in Config.Peers

	reportedVoters model.NodeSet // as of the last complete change; see reportVoteMoves
}

// Open listens on this member's addresses, and begins to connect to the others.
func Open(cfg Config) (*Cluster, error) {
	n := cfg.Node
	c := &Cluster{cfg: cfg, node: n, outdated: make(chan struct{}, 1), disk: n.NewWorker(), strangers: map[todo.Item]sighting{}}
	c.refusals.clones, c.wrongPeers = map[clone]time.Time{}, map[string]bool{}
	var err error
	if c.refusals.withdrawn, err = member.ReadClone(cfg.State); err != nil {
		return nil, err
	}
	timing := n.Settings().Timing
	c.links, err = link.Open(link.Config{
		Self: n.Self(), Key: cfg.Key, Members: n.Contacts(), Boot: cfg.Boot, Log: n.Log(),
		Silence: cfg.Silence, Poll: cfg.Poll, Network: cfg.Network, Cable: cfg.Cable,
		Takeover: timing.SuspectAfter + time.Duration(timing.Far)*timing.Heartbeat, // distant members send fewer heartbeats

		Message: c.receive, Stream: cfg.Stream, Question: c.serve, Join: c.join, Recovery: c.serveRecovery,
		Clone:   func(of model.NodeID, r link.Refusal) { n.Post(func() { c.sawClone(of, r) }) },
		Refused: func(by model.NodeID, r link.Refusal) { n.Post(func() { c.wasRefused(by, r) }) },
		Unlisted: func(of model.NodeID) {
			n.Post(func() { n.Step(&model.Event{Kind: model.EventUnadmitted, Hosts: model.Nodes(of)}) })
		},
		Stranger: func(l model.Link, of model.NodeID, address string, reason error) {
			n.Post(func() { c.sawStranger(l, of, address, reason) })
		},
	})
	if err != nil {
		return nil, err
	}
	Handle(c, methodLeader, c.answerLeader)
	n.BeforeEffects(c.followLog)
	n.AfterEffects(c.reportVoteMoves)
	n.OnNotice(c.notice)
	return c, nil
}

// Run keeps this member registered and compares clocks, until the node ends. It is not for the loop.
func (c *Cluster) Run() {
	go c.compareClocks()
	go c.seekLeader()
	for name, address := range c.cfg.Peers {
		go c.probe(name, address)
	}
	c.register()
}

// Close ends all connections. It is not for the loop.
func (c *Cluster) Close() error {
	err := c.links.Close()
	c.disk.Wait()
	return err
}

// Links returns the connections to the other members. It may be called from any goroutine.
func (c *Cluster) Links() *link.Net { return c.links }

func (c *Cluster) receive(l model.Link, m *model.Message, alone bool) {
	if c.cfg.Throttle != nil {
		c.cfg.Throttle(m)
	}
	deliver := func() {
		if !c.Withdrawn() && c.Accepts(m) {
			c.cfg.Message(l, m)
		}
	}
	if !alone || !c.node.TryInline(deliver) {
		c.node.Post(deliver)
	}
}

func (c *Cluster) serveRecovery(l model.Link, from model.NodeID, conn net.Conn) {
	c.cfg.Recovery(from, conn, func(m *model.Message) { c.receive(l, m, false) })
}

// ToDo returns what an operator has to do about strangers, outdated members, clocks and missing links.
func (c *Cluster) ToDo() []todo.Item {
	return slices.Concat(c.strangersToDo(), c.outdatedToDo(), c.clocksToDo(), c.linksToDo())
}

// outdatedToDo names the members that the engine refuses, because their release is older than the previous one.
func (c *Cluster) outdatedToDo() (items []todo.Item) {
	for _, o := range c.node.Others() {
		if o.Protocol < model.OldestProtocol {
			name := c.node.MemberName(o.ID)
			text := fmt.Sprintf("%s runs a release that is too old for %s, so the two do not work together. An upgrade must not skip a release. "+
				"Put the previous release on %[2]s instead, and upgrade all members to that first", name, c.node.SelfName())
			items = append(items, todo.MemberOutdated.Item("", name, text))
		}
	}
	return items
}

// linksToDo names the links on which only one of two hosts has an address. In a larger pool the hosts need not all have the same links.
func (c *Cluster) linksToDo() (items []todo.Item) {
	hosts := c.node.Pool().Members().Hosts
	if hosts.Len() != pool.MinHosts {
		return nil
	}
	for id := range hosts.All() {
		host, other := c.node.Member(id), c.node.Member(hosts.Without(id).First())
		var missing []string
		for l := range model.Link(model.NumLinks) {
			if host.Key != "" && host.Addresses[l] == "" && other.Addresses[l] != "" {
				missing = append(missing, l.String())
			}
		}
		if len(missing) > 0 {
			text := fmt.Sprintf("%s has no address on %s, although %s has one, so replication uses another network. Set it in %s on %[1]s, then run: systemctl restart holdfastd",
				host.Name, events.List(missing), other.Name, node.ConfigFile)
			items = append(items, todo.LinkMissing.Item("", host.Name, text))
		}
	}
	return items
}
