// Package wireguard keeps the encrypted network below the guests' tunnels in line with the pool.
//
//	the pool's log, heartbeats ──► which hosts are peers, and on which link ──► hypervisor.WireGuard
//	a call over TLS ─────────────► their public keys ──► the same, and guestnet.Peers
//	probes through WireGuard ────► health.Tunnel
//
// Nothing is stored. A daemon exchanges keys with each host whenever a link to it comes or goes, or a probe fails. That also
// corrects an exchange that has overtaken a newer one.
package wireguard

import (
	"crypto/sha256"
	"maps"
	"net/netip"
	"slices"
	"sync"
	"time"

	"holdfast/engine/model"
	"holdfast/xen/core/health"
	"holdfast/xen/core/node"
	"holdfast/xen/hypervisor"
	"holdfast/xen/member/link"
	"holdfast/xen/pool/cluster"
	"holdfast/xen/vm/guestnet"
)

// Config is what a Keeper needs.
type Config struct {
	Node    *node.Node
	Cluster *cluster.Cluster
	Health  *health.Monitor
	Device  hypervisor.WireGuard // nil on a member that runs no guests
	Peers   *guestnet.Peers
	Self    link.Fingerprint
}

// Keeper maintains one host's WireGuard device.
type Keeper struct {
	cfg  Config
	self netip.Addr // inside WireGuard

	mu      sync.Mutex
	key     hypervisor.TunnelKey // zero: the device has not been opened
	peers   map[model.NodeID]*peer
	applied []hypervisor.TunnelPeer // what the device has; nil: unknown
}

// peer is another host of the pool.
type peer struct {
	facts

	release release
	key     hypervisor.TunnelKey // zero: not known

	checking    bool
	checkAt     time.Time // when the next check is due
	exchangeDue bool      // the next check begins with an exchange
	failures    int       // of checks in a row, while a link worked
	failure     error     // the last of them
}

// release is what an exchange has shown of a peer's daemon.
type release uint8

const (
	unknown    release = iota
	plain              // the previous release
	encrypting         // it never gets a plain tunnel, even if one of the two hosts has no key
)

// facts are what the node knows of a peer.
type facts struct {
	name    string
	address netip.Addr
	way     guestnet.Way
	linked  bool  // way works
	up      uint8 // all links that work
	partner bool  // the two share a VM whose traffic may be redirected
}

// New returns a Keeper. It must be called before the node starts, on every member: one that lacks its method counts as the previous
// release.
func New(cfg Config) *Keeper {
	k := &Keeper{cfg: cfg, self: addressOf(cfg.Self), peers: map[model.NodeID]*peer{}}
	cluster.Handle(cfg.Cluster, exchangeMethod, k.answer)
	return k
}

// Run returns when the node ends.
func (k *Keeper) Run() {
	if k.cfg.Device == nil {
		return
	}
	sensor := k.cfg.Health.Sensor(health.Tunnel, "a change of the WireGuard device")
	_, _ = k.open() // so that a host that has left is removed, even if no other can be reached. A check reports the error.
	for k.refresh() == nil {
		sensor.Report(k.startChecks()...)
		k.cfg.Node.Tick(node.PollInterval)
	}
}

// addressOf returns a member's address inside WireGuard. It follows from the member's identity, so a host that replaces another one
// does not inherit its place.
func addressOf(member link.Fingerprint) netip.Addr {
	sum := sha256.Sum256([]byte(member))
	address := [16]byte{0xfe, 0x80}
	copy(address[8:], sum[:])
	return netip.AddrFrom16(address)
}

// gather returns the facts about all other hosts. It is for the loop.
func gather(n *node.Node) map[model.NodeID]facts {
	var partners model.NodeSet
	for _, c := range n.VMs() {
		if c.Level >= model.LevelHA && c.Homes.Has(n.Self()) {
			partners = partners.With(c.Homes.Other(n.Self()))
		}
	}
	all := map[model.NodeID]facts{}
	hosts := n.Members().Hosts
	for _, o := range n.Others() {
		if hosts.Has(o.ID) {
			f := facts{name: n.MemberName(o.ID), address: addressOf(n.Member(o.ID).Key), up: o.Up, partner: partners.Has(o.ID)}
			f.way, f.linked = guestnet.WayTo(n, o.ID)
			all[o.ID] = f
		}
	}
	return all
}

// refresh takes over changes of the pool and its links. It fails only if the node has ended.
func (k *Keeper) refresh() error {
	k.mu.Lock()
	defer k.mu.Unlock()
	var hosts map[model.NodeID]facts
	if err := k.cfg.Node.Do(func() { hosts = gather(k.cfg.Node) }); err != nil {
		return err
	}
	maps.DeleteFunc(k.peers, func(id model.NodeID, p *peer) bool { return hosts[id].address != p.address })
	for id, f := range hosts {
		if k.peers[id] == nil {
			k.peers[id] = &peer{}
		}
		p := k.peers[id]
		if p.up != f.up {
			// WireGuard sends to where a peer's last packet came from, so it may be using a link that has failed, even if way is the same.
			k.applied = nil
			p.exchangeDue, p.checkAt = true, time.Time{} // its daemon may have been replaced
		}
		if p.facts = f; !f.linked {
			p.failures = 0
		}
	}
	_ = k.apply() // it is tried again, and a check reports the error
	return nil
}

// apply gives the peers to the device, and then lets tunnels use them. mu is held.
func (k *Keeper) apply() (err error) {
	wanted := []hypervisor.TunnelPeer{}
	agreed := map[model.NodeID]hypervisor.Encryption{}
	var failed model.NodeSet
	for _, id := range slices.Sorted(maps.Keys(k.peers)) {
		p := k.peers[id]
		if p.hasFailed() {
			failed = failed.With(id)
		}
		if p.release == plain {
			agreed[id] = hypervisor.Encryption{}
			continue
		}
		wanted = append(wanted, hypervisor.TunnelPeer{Address: p.address, Key: p.key, Endpoint: p.way.There})
		if p.release == encrypting {
			agreed[id] = hypervisor.Encryption{Self: k.self, Peer: p.address, Key: k.key}
		}
	}
	if changed := k.applied == nil || !slices.Equal(wanted, k.applied); changed && !k.key.IsZero() {
		if k.applied, err = wanted, k.cfg.Device.SetPeers(wanted); err != nil {
			k.applied = nil
		}
	}
	k.cfg.Peers.Set(agreed, failed)
	return err
}
