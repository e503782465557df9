package daemontest

import (
	"net/netip"

	"holdfast/sim"
)

// LimitLinks has all links of a pool in virtual time share one wire of so many KiB a second, in both directions. Its sockets share it too.
func (p *Pool) LimitLinks(kibPerSecond int) {
	address := netip.AddrFrom4([4]byte{127, 0, 0, 1})
	p.loopback.wires.Change(address, address, func(w *sim.Wire) { w.Bandwidth = kibPerSecond })
}
