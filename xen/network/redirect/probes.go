package redirect

import (
	"holdfast/xen/hypervisor"
	"holdfast/xen/network/netprobe"
	"holdfast/xen/network/probewire"
)

// OpenWire returns a wire for probes, which shares what Links knows of the kernel's changes and of Open vSwitch.
func (l *Links) OpenWire(nics func(hypervisor.Definition) []probewire.NIC) netprobe.Wire {
	return probewire.New(probewire.Config{NICs: nics, Changed: l.Next, Switch: l.switches.get, Prepare: l.prepareProbes})
}

// prepareProbes also covers the VMs of which this host has neither a domain nor a disk so far.
func (l *Links) prepareProbes(nics []probewire.NIC) {
	networks := make([]Network, len(nics))
	for i, nic := range nics {
		networks[i] = Network{Bridge: nic.Bridge, VLANs: nic.VLANs}
	}
	_ = l.ExtendTrunks(networks) // the probes then find that this host lacks the VLAN
}
