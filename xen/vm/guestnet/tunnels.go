package guestnet

import (
	"net/netip"
	"sync/atomic"

	"holdfast/engine/model"
	"holdfast/xen/core/node"
	"holdfast/xen/hypervisor"
)

// Peers has the hosts with which this one has agreed how tunnels are encrypted. Package wireguard keeps it up to date. It is safe for
// concurrent use, and its zero value is empty.
type Peers struct {
	state atomic.Pointer[peerState]
}

type peerState struct {
	agreed map[model.NodeID]hypervisor.Encryption
	failed model.NodeSet
}

// Set replaces all of them. failed are those to which tunnels are known not to work. The caller must not change the map afterwards.
func (p *Peers) Set(agreed map[model.NodeID]hypervisor.Encryption, failed model.NodeSet) {
	p.state.Store(&peerState{agreed, failed})
}

func (p *Peers) get() peerState {
	if state := p.state.Load(); state != nil {
		return *state
	}
	return peerState{}
}

// tunnelTo returns the tunnel to a member, or a zero one if none is possible at present.
func (p *Port) tunnelTo(member model.NodeID) hypervisor.Tunnel {
	encryption, agreed := p.peers.get().agreed[member]
	if !agreed {
		return hypervisor.Tunnel{}
	}
	way, works := WayTo(p.env.Node, member)
	if !works {
		return hypervisor.Tunnel{}
	}
	return hypervisor.Tunnel{VM: p.env.ID, Here: way.Here, There: way.There, Encryption: encryption}
}

// Way is a replication link, with the addresses of this host and another one.
type Way struct {
	Link        model.Link
	Here, There netip.Addr
}

// WayTo returns the link that tunnels to a member take: the first that works. It is for the loop.
func WayTo(n *node.Node, member model.NodeID) (way Way, works bool) {
	for _, o := range n.Others() {
		for _, l := range []model.Link{model.LinkA1, model.LinkA2} {
			if o.ID != member || o.Up&(1<<l) == 0 {
				continue
			}
			here, err := netip.ParseAddrPort(n.Member(n.Self()).Addresses[l])
			there, e := netip.ParseAddrPort(n.Member(member).Addresses[l])
			if err == nil && e == nil {
				return Way{Link: l, Here: here.Addr(), There: there.Addr()}, true
			}
		}
	}
	return Way{}, false
}
