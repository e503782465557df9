package hypervisor

import (
	"context"
	"net/netip"

	"holdfast/engine/model"
)

// Tunnel leads a guest's network traffic from one host to another.
type Tunnel struct {
	VM model.VMID
	// Here and There are the hosts' addresses on the replication link that it takes.
	Here, There netip.Addr
	Encryption
}

// Encryption says how a tunnel passes through WireGuard. It is zero if the other host runs the previous release, which does not encrypt.
type Encryption struct {
	// Self and Peer are the hosts' addresses inside WireGuard.
	Self, Peer netip.Addr
	// Key is this host's own. A new one means that the WireGuard device was lost, and its tunnels with it.
	Key TunnelKey
}

// TunnelPort is the UDP port of WireGuard on every host.
const TunnelPort = 9474

// TunnelKey is a public key of WireGuard.
type TunnelKey [32]byte

// IsZero reports whether the key is not known.
func (k TunnelKey) IsZero() bool { return k == TunnelKey{} }

// TunnelPeer is another host to which tunnels may lead.
type TunnelPeer struct {
	// Address is its link-local IPv6 address inside WireGuard.
	Address netip.Addr
	// Key may be zero. A peer that an earlier daemon has set then stays as it is.
	Key TunnelKey
	// Endpoint is its address on a replication link. If it is zero, the last one stays.
	Endpoint netip.Addr
}

// WireGuard encrypts and authenticates a host's tunnels. It goes on without the daemon. Its methods may be called from several goroutines.
type WireGuard interface {
	// Open sets the device up with this host's link-local IPv6 address, or repairs it. It returns the public key, which lasts until the
	// host boots or the device is deleted.
	Open(self netip.Addr) (TunnelKey, error)
	// SetPeers makes these hosts the only ones whose packets are accepted. It follows Open.
	SetPeers(peers []TunnelPeer) error
	// Probe returns nil when a full-size packet has passed to a peer's daemon and back. It waits for that until ctx ends.
	Probe(ctx context.Context, peer netip.Addr) error
}
