package memory

import (
	"context"
	"encoding/binary"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"

	"holdfast/xen/hypervisor"
)

// Mesh connects the WireGuard devices of one process. Its zero value is ready for use.
type Mesh struct {
	mu      sync.Mutex
	devices map[netip.Addr]*WireGuard
}

// keys counts those that this process has made.
var keys atomic.Uint64

// WireGuard implements hypervisor.WireGuard: packets pass between two devices if each has the other's present key.
type WireGuard struct {
	mesh *Mesh

	// The mesh's mutex guards these.
	self    netip.Addr
	key     hypervisor.TunnelKey
	peers   []hypervisor.TunnelPeer
	blocked bool
	refused []netip.Addr // peers whose handshakes are older than their last one
}

// NewWireGuard returns a host's device, which is not open yet.
func (m *Mesh) NewWireGuard() *WireGuard { return &WireGuard{mesh: m} }

// Open implements hypervisor.WireGuard.
func (w *WireGuard) Open(self netip.Addr) (hypervisor.TunnelKey, error) {
	m := w.mesh
	m.mu.Lock()
	defer m.mu.Unlock()
	if w.key.IsZero() {
		copy(w.key[8:], self.AsSlice()) // a host in another process counts for itself
		binary.BigEndian.PutUint64(w.key[:], keys.Add(1))
	}
	if m.devices == nil {
		m.devices = map[netip.Addr]*WireGuard{}
	}
	w.self, m.devices[self] = self, w
	return w.key, nil
}

// SetPeers implements hypervisor.WireGuard.
func (w *WireGuard) SetPeers(peers []hypervisor.TunnelPeer) error {
	w.mesh.mu.Lock()
	defer w.mesh.mu.Unlock()
	peers = slices.Clone(peers)
	for i, p := range peers {
		if p.Key.IsZero() {
			peers[i] = w.peer(p.Address)
		}
	}
	w.peers = peers
	w.refused = slices.DeleteFunc(w.refused, func(a netip.Addr) bool { return w.peer(a).Key.IsZero() })
	return nil
}

func (w *WireGuard) peer(address netip.Addr) hypervisor.TunnelPeer {
	if i := slices.IndexFunc(w.peers, func(p hypervisor.TunnelPeer) bool { return p.Address == address }); i >= 0 {
		return w.peers[i]
	}
	return hypervisor.TunnelPeer{}
}

// Probe implements hypervisor.WireGuard.
func (w *WireGuard) Probe(ctx context.Context, peer netip.Addr) error {
	if w.Reaches(peer) {
		return nil
	}
	<-ctx.Done()
	return ctx.Err()
}

// Reaches reports whether packets pass to a peer and back. For a host in another process, it is enough to have a key.
func (w *WireGuard) Reaches(peer netip.Addr) bool {
	w.mesh.mu.Lock()
	defer w.mesh.mu.Unlock()
	key, other := w.peer(peer).Key, w.mesh.devices[peer]
	if w.blocked || key.IsZero() {
		return false
	}
	if other == nil {
		return true
	}
	noHandshake := slices.Contains(w.refused, peer) && slices.Contains(other.refused, w.self)
	return !noHandshake && !other.blocked && other.key == key && other.peer(w.self).Key == w.key
}

// RefuseHandshakes acts as if the clocks of its peers had been set back. That lasts for as long as they are its peers.
func (w *WireGuard) RefuseHandshakes() {
	w.mesh.mu.Lock()
	defer w.mesh.mu.Unlock()
	for _, p := range w.peers {
		w.refused = append(w.refused, p.Address)
	}
}

// Peers returns the hosts whose keys it has.
func (w *WireGuard) Peers() []hypervisor.TunnelPeer {
	w.mesh.mu.Lock()
	defer w.mesh.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(w.peers), func(p hypervisor.TunnelPeer) bool { return p.Key.IsZero() })
}

// Block drops all of its packets, as a firewall does, or ends that.
func (w *WireGuard) Block(blocked bool) {
	w.mesh.mu.Lock()
	defer w.mesh.mu.Unlock()
	w.blocked = blocked
}

// Delete loses the key and the peers, as a boot does.
func (w *WireGuard) Delete() {
	w.mesh.mu.Lock()
	defer w.mesh.mu.Unlock()
	w.key, w.peers = hypervisor.TunnelKey{}, nil
}
