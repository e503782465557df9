package machine

import (
	"net/netip"
	"slices"

	"holdfast/xen/network/netprobe"
	"holdfast/xen/testbed/ethernet"
)

const (
	router = ethernet.Router(1)
	// socketFrames is how many frames wait for a daemon that does not read them.
	socketFrames = 256
)

var (
	bridge             = netprobe.NetworkID{Bridge: "xenbr0"}
	routerAnnouncement = router.Announcement()
)

// SetRouter adds or removes the machine that tells the hosts which of them is cut off. A new LAN has it.
func (l *LAN) SetRouter(on bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.noRouter = !on
}

// SetProbeLoss makes the switch drop a fraction of the probes and ARP packets.
func (l *LAN) SetProbeLoss(fraction float64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.probeLoss = fraction
}

// wire is a process's netprobe.Wire. All guests are on one bridge, which does not share its uplink with the management network.
type wire struct {
	p        *Process
	networks []netprobe.Network
}

// packetSocket has the frames that wait for a process.
type packetSocket struct {
	frames  [][]byte
	overrun bool
}

func (h host) OpenWire() netprobe.Wire { return &wire{p: h.p} }

func (w *wire) Configure(guests []netprobe.Guest, _ netip.Addr) {
	network := netprobe.Network{ID: bridge, Uplinked: true}
	for _, guest := range guests {
		network.NICs = append(network.NICs, netprobe.NIC{VM: guest.VM})
	}
	w.networks = nil
	if len(guests) > 0 {
		w.networks = []netprobe.Network{network}
	}
}

func (w *wire) Networks() []netprobe.Network { return w.networks }
func (w *wire) Close()                       {}

func (w *wire) Send(_ netprobe.NetworkID, build func(netprobe.MAC) []byte) {
	m, l := w.p.m, w.p.m.lan
	_ = w.p.call(func() error { // a killed process sends nothing
		if !m.sendsToLAN() {
			return nil
		}
		frame := build(m.address())
		if answer := router.Answer(frame); answer != nil && !l.noRouter {
			m.receiveFrame(answer)
		}
		for _, other := range l.machines {
			if other != m {
				other.receiveFrame(frame)
			}
		}
		return nil
	})
}

func (w *wire) Receive(deliver func(netprobe.Arrival)) []netprobe.NetworkID {
	socket, _ := query(w.p, func() (taken packetSocket) { // a killed process receives nothing
		if !w.p.m.lan.noRouter {
			w.p.m.receiveFrame(routerAnnouncement)
		}
		taken, w.p.packets = w.p.packets, packetSocket{}
		return taken
	})
	for _, frame := range socket.frames {
		deliver(netprobe.Arrival{Network: bridge, Frame: frame})
	}
	if socket.overrun {
		return []netprobe.NetworkID{bridge}
	}
	return nil
}

func (m *Machine) address() netprobe.MAC {
	return netprobe.MAC{0: 2, 5: byte(slices.Index(m.lan.machines, m))}
}

// receiveFrame also works on a frozen machine, whose NIC goes on filling its ring.
func (m *Machine) receiveFrame(frame []byte) {
	to := netprobe.MAC(frame)
	addressed := to == m.address() || to == netprobe.Broadcast
	if !addressed || m.process == nil || m.nicDown || m.cutReceiving || m.lan.lossRandom.Float64() < m.lan.probeLoss {
		return
	}
	if s := &m.process.packets; len(s.frames) < socketFrames {
		s.frames = append(s.frames, frame)
	} else {
		s.overrun = true
	}
}

func (h host) NextLinkChange() <-chan struct{} {
	h.p.m.lan.mu.Lock()
	defer h.p.m.lan.mu.Unlock()
	return h.p.m.linkChanged
}
