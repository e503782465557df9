package dom0

import (
	"net"

	"holdfast/xen/hypervisor"
	"holdfast/xen/hypervisor/xlcfg"
	"holdfast/xen/network/netprobe"
	"holdfast/xen/network/probewire"
)

var _ netprobe.Host = (*Dom0)(nil)

// NextLinkChange returns a channel that is closed when a network device may have changed.
func (h *Dom0) NextLinkChange() <-chan struct{} { return h.links.Next() }

// OpenWire returns the wire on which the daemon probes the guests' networks.
func (h *Dom0) OpenWire() netprobe.Wire { return h.links.OpenWire(probedNICs) }

func probedNICs(definition hypervisor.Definition) (all []probewire.NIC) {
	nics, _ := nicsOf(definition) // Connected reports the error
	for _, nic := range nics {
		if nic.Bridge == xlcfg.Disconnected {
			continue
		}
		probed := probewire.NIC{Number: nic.ID, Bridge: nic.Bridge, VLANs: networkOf(nic).VLANs}
		address, _ := net.ParseMAC(nic.MAC) // it may have none
		copy(probed.MAC[:], address)
		all = append(all, probed)
	}
	return all
}
