// Package probewire is the netprobe.Wire of Linux bridges and Open vSwitch. It has packet sockets on the uplinks, and tags frames as
// the bridge would. It creates no device and changes no configuration, so a daemon that dies leaves nothing behind.
package probewire

import (
	"fmt"
	"net/netip"
	"slices"
	"time"

	"holdfast/xen/hypervisor"
	"holdfast/xen/network/netprobe"
	"holdfast/xen/network/openvswitch"
	"holdfast/xen/network/vlan"
)

// maxAge is how long a change can go unnoticed of which Config.Changed does not tell: one of an address, or of Open vSwitch.
const maxAge = 10 * time.Second

// maxFailures is how many rounds may go by on an old topology.
const maxFailures = 20

// NIC is that of a guest, as this host would connect it.
type NIC struct {
	Number int
	MAC    netprobe.MAC
	Bridge string   // in xl's notation
	VLANs  vlan.Set // on a Linux bridge that filters them
}

// Config is what a Wire needs.
type Config struct {
	NICs func(hypervisor.Definition) []NIC
	// Changed returns a channel that is closed when a device may have changed.
	Changed func() <-chan struct{}
	// Switch returns the last known configuration of Open vSwitch.
	Switch func() (openvswitch.Config, error)
	// Prepare may give the uplinks the VLANs of some NICs, each time before the topology is read. It may be nil.
	Prepare func([]NIC)
}

// Wire implements netprobe.Wire.
type Wire struct {
	cfg        Config
	nics       []guestNIC
	management netip.Addr

	changed  <-chan struct{}
	readAt   time.Time
	failures int // to read the topology, in a row
	networks []netprobe.Network
	uplinks  map[netprobe.NetworkID][]uplink
	arrivals map[lane][]netprobe.Arrival // without frames
	taps     map[int]tap                 // by the index of the device
}

type guestNIC struct {
	NIC
	id netprobe.NIC
}

// New returns a Wire without networks.
func New(cfg Config) *Wire { return &Wire{cfg: cfg, taps: map[int]tap{}} }

// Configure implements netprobe.Wire.
func (w *Wire) Configure(guests []netprobe.Guest, management netip.Addr) {
	w.nics, w.management, w.readAt = nil, management, time.Time{}
	for _, guest := range guests {
		for _, nic := range w.cfg.NICs(guest.Definition) {
			w.nics = append(w.nics, guestNIC{nic, netprobe.NIC{VM: guest.VM, Number: nic.Number}})
		}
	}
}

// Networks implements netprobe.Wire.
func (w *Wire) Networks() []netprobe.Network {
	select {
	case <-w.changed:
		w.readAt = time.Time{}
	default:
	}
	if time.Since(w.readAt) < maxAge {
		return w.networks
	}
	w.prepare()
	w.changed = w.cfg.Changed()
	// While many guests start, the kernel may not get through its list. The sockets work meanwhile, and the next round tries again.
	if t, err := readTopology(w.cfg.Switch, w.management); err == nil {
		w.readAt, w.failures = time.Now(), 0
		w.resolve(t)
		w.openTaps()
	} else if w.failures++; w.failures > maxFailures {
		return w.unreadable(err)
	}
	return w.networks
}

func (w *Wire) prepare() {
	if w.cfg.Prepare == nil {
		return
	}
	nics := make([]NIC, len(w.nics))
	for i, nic := range w.nics {
		nics[i] = nic.NIC
	}
	w.cfg.Prepare(nics)
}

// unreadable returns one network that stands for those of all guests.
func (w *Wire) unreadable(err error) []netprobe.Network {
	all := netprobe.Network{Err: err}
	for _, nic := range w.nics {
		all.ID.Bridge, all.NICs = nic.Bridge, append(all.NICs, nic.id)
	}
	return []netprobe.Network{all}
}

func (w *Wire) resolve(t *topology) {
	w.networks, w.uplinks = nil, map[netprobe.NetworkID][]uplink{}
	for _, nic := range w.nics {
		for _, s := range t.segments(nic.NIC) {
			i := slices.IndexFunc(w.networks, func(n netprobe.Network) bool { return n.ID == s.id })
			if i < 0 {
				uplinks := t.uplinks(s.id)
				i, w.uplinks[s.id] = len(w.networks), uplinks
				w.networks = append(w.networks, netprobe.Network{
					ID: s.id, Uplinked: len(uplinks) > 0, Members: bondMembers(uplinks), SharesManagement: t.sharesManagement(uplinks), Err: s.err,
				})
			}
			n := &w.networks[i]
			nic.id.Tag = s.guestTag
			n.NICs, n.GuestMACs = append(n.NICs, nic.id), append(n.GuestMACs, nic.MAC)
		}
	}
}

func (w *Wire) openTaps() {
	unused := w.taps
	w.taps, w.arrivals = map[int]tap{}, map[lane][]netprobe.Arrival{}
	for i, n := range w.networks {
		for _, u := range w.uplinks[n.ID] {
			if !u.standby {
				w.arrivals[u.lane] = append(w.arrivals[u.lane], netprobe.Arrival{Network: n.ID, Through: u.source})
			}
			if _, open := w.taps[u.device]; open {
				continue
			}
			if old, open := unused[u.device]; open && old.probes.bound() {
				w.taps[u.device] = old
				delete(unused, u.device)
			} else if opened, err := openTap(u.device); err == nil {
				w.taps[u.device] = opened
			} else {
				w.networks[i].Err = fmt.Errorf("listen on the uplink: %w", err)
				continue
			}
			if u.bond != "" {
				w.taps[u.device].probes.listenTo(u.device, u.source)
			}
		}
	}
	for _, t := range unused {
		t.close()
	}
}

// Send implements netprobe.Wire.
func (w *Wire) Send(id netprobe.NetworkID, build func(source netprobe.MAC) []byte) {
	for _, u := range w.uplinks[id] {
		if t, open := w.taps[u.device]; open && !u.standby && !u.givenUp {
			t.probes.send(build(u.source), u.tag)
		}
	}
}

// Receive implements netprobe.Wire.
func (w *Wire) Receive(deliver func(netprobe.Arrival)) (overrun []netprobe.NetworkID) {
	for device, t := range w.taps {
		dispatch := func(frame []byte, tag uint16) {
			for _, arrival := range w.arrivals[lane{device, tag}] {
				arrival.Frame = frame
				deliver(arrival)
			}
		}
		t.arp.drain(dispatch)
		if count := t.probes.drain(dispatch); count <= fewFrames || !t.probes.overrun() {
			continue
		}
		for l, arrivals := range w.arrivals {
			if l.device != device {
				continue
			}
			for _, arrival := range arrivals {
				overrun = append(overrun, arrival.Network)
			}
		}
	}
	return overrun
}

// Close implements netprobe.Wire.
func (w *Wire) Close() {
	for _, t := range w.taps {
		t.close()
	}
	clear(w.taps)
}
