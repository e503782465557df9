// Package memnet is TCP in memory, with links that can be cut, delayed, throttled and made lossy.
//
//	Network ── Host (a machine with its addresses) ── Stack (the sockets of one process) ── listeners, connections
//
// A connection behaves as the kernel's does: it delivers bytes in order or not at all, retransmits with exponential backoff,
// and fails when data stay unacknowledged for the network's timeout (TCP_USER_TIMEOUT). So loss and corruption appear as
// stalls, reordering as jitter, and duplicates not at all.
//
// One mutex owns all state, and nobody waits while holding it. Calls block only on channels and timers, so the clock of a
// testing/synctest bubble advances. The package never opens a socket.
package memnet

import (
	"cmp"
	"math/rand/v2"
	"net/netip"
	"slices"
	"sync"
	"time"

	"holdfast/sim"
)

// Properties of a healthy link.
const (
	latency       = 90 * time.Microsecond
	fullBandwidth = 120_000 // KiB/s
	// mtu is the largest write that does not queue behind those of other connections, as with fair queueing.
	mtu = 1500
	// queueTime is how far ahead a link is booked. The rest waits with the sender, and profits when the link recovers.
	queueTime = 10 * time.Millisecond
	// certain is a chance of 100 % in a sim.Wire.
	certain = 1_000_000
)

// Network connects hosts. Addresses in the same /24 are on the same link.
type Network struct {
	timeout time.Duration

	mu     sync.Mutex
	random *rand.Rand
	hosts  map[netip.Addr]*Host
	wires  map[[2]netip.Addr]*wire
}

// wire is one direction between two addresses.
type wire struct {
	sim.Wire
	busyUntil time.Time
}

// rate is in bytes per second.
func (w *wire) rate() int { return min(cmp.Or(w.Bandwidth, fullBandwidth), fullBandwidth) << 10 }

// Host is a machine on the network.
type Host struct {
	network   *Network
	addresses []netip.Addr
	down      bool
	listeners map[netip.AddrPort]*listener
	port      uint16       // the last one that a connection got
	missing   []netip.Addr // those of its addresses that it lacks at present
}

// New returns a network whose connections fail after data were not acknowledged for timeout.
func New(seed uint64, timeout time.Duration) *Network {
	return &Network{timeout: timeout, random: rand.New(rand.NewPCG(seed, 0)), hosts: map[netip.Addr]*Host{}, wires: map[[2]netip.Addr]*wire{}}
}

// The intervals of retransmission are to the timeout as Linux's are to the 3 s that the daemon uses on real hosts. A segment is
// first repeated after the 10 ms of a tail loss probe, which also stands for fast retransmit, and a SYN after a second.
func (n *Network) firstRetransmission() time.Duration { return n.timeout / 300 }
func (n *Network) synInterval() time.Duration         { return n.timeout / 3 }

// NewHost adds a machine.
func (n *Network) NewHost(addresses ...netip.Addr) *Host {
	n.mu.Lock()
	defer n.mu.Unlock()
	h := &Host{network: n, addresses: addresses, listeners: map[netip.AddrPort]*listener{}}
	for _, a := range addresses {
		n.hosts[a] = h
	}
	return h
}

// RemoveAddress takes an address from the machine, as if its NIC were missing.
func (h *Host) RemoveAddress(address netip.Addr) {
	h.network.mu.Lock()
	defer h.network.mu.Unlock()
	h.missing = append(h.missing, address)
}

// RestoreAddresses undoes RemoveAddress.
func (h *Host) RestoreAddresses() {
	h.network.mu.Lock()
	defer h.network.mu.Unlock()
	h.missing = nil
}

func (h *Host) has(address netip.Addr) bool {
	return slices.Contains(h.addresses, address) && !slices.Contains(h.missing, address)
}

// answers reports whether the machine, which may be nil, sends and receives with an address.
func (h *Host) answers(address netip.Addr) bool { return h != nil && !h.down && h.has(address) }

// SetDown makes the machine send and answer nothing, because it is off or frozen, or brings it back.
func (h *Host) SetDown(down bool) {
	h.network.mu.Lock()
	defer h.network.mu.Unlock()
	h.down = down
}

// Change changes what is wrong with one direction between two addresses. Data that are on their way still arrive.
func (n *Network) Change(from, to netip.Addr, change func(*sim.Wire)) {
	n.mu.Lock()
	defer n.mu.Unlock()
	change(&n.wire(from, to).Wire)
}

// Heal ends the faults of all links.
func (n *Network) Heal() {
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, w := range n.wires {
		w.Wire = sim.Wire{}
	}
}

// Passes reports whether a packet that is sent now arrives.
func (n *Network) Passes(from, to netip.Addr) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.passes(from, to)
}

func (n *Network) passes(from, to netip.Addr) bool {
	w := n.wire(from, to)
	return n.connected(from, to) && !n.chance(w.Loss) && !n.chance(w.Corrupt)
}

// connected is passes without bad luck.
func (n *Network) connected(from, to netip.Addr) bool {
	a, b := n.hosts[from], n.hosts[to]
	return a.answers(from) && b.answers(to) && sameLink(from, to) && !n.wire(from, to).Cut
}

func sameLink(a, b netip.Addr) bool { return netip.PrefixFrom(a, 24).Contains(b) }

func (n *Network) chance(millionths int) bool {
	return millionths > 0 && n.random.IntN(certain) < millionths
}

func (n *Network) wire(from, to netip.Addr) *wire {
	key := [2]netip.Addr{from, to}
	if n.wires[key] == nil {
		n.wires[key] = &wire{}
	}
	return n.wires[key]
}

// arrival puts so many bytes on a wire and returns when they arrive.
func (n *Network) arrival(from, to netip.Addr, size int) time.Time {
	w, at := n.wire(from, to), time.Now()
	if size > mtu && w.busyUntil.After(at) {
		at = w.busyUntil
	}
	at = at.Add(time.Duration(size) * time.Second / time.Duration(w.rate()))
	if size > mtu {
		w.busyUntil = at
	}
	jitter := w.Jitter
	if n.chance(w.Reorder) {
		jitter += 20 * latency
	}
	return at.Add(latency + w.Delay + time.Duration(n.random.Int64N(int64(jitter)+1)))
}

// signal wakes those who wait for a change of state. The network's mutex guards it.
type signal struct{ changed chan struct{} }

func (s *signal) notify() {
	if s.changed != nil {
		close(s.changed)
		s.changed = nil
	}
}

// wait releases the mutex until the signal is notified, until a time if that is not zero, or until done is closed.
func (n *Network) wait(s *signal, until time.Time, done <-chan struct{}) {
	if s.changed == nil {
		s.changed = make(chan struct{})
	}
	changed := s.changed
	n.mu.Unlock()
	defer n.mu.Lock()
	var expired <-chan time.Time
	if !until.IsZero() {
		timer := time.NewTimer(time.Until(until))
		defer timer.Stop()
		expired = timer.C
	}
	select {
	case <-changed:
	case <-expired:
	case <-done:
	}
}
