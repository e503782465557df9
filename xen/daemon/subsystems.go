package daemon

import (
	"holdfast/xen/hypervisor"
	"holdfast/xen/network/netprobe"
)

// subsystems are the parts of a host that Xen has and a fake may lack. Those are nil, as all are on a witness.
type subsystems struct {
	Consoles      hypervisor.Consoles
	PortKeeper    hypervisor.PortKeeper
	CPUMeter      hypervisor.CPUMeter
	Lister        hypervisor.Lister
	SharedStorage hypervisor.SharedStorage
	Watchdog      hypervisor.Watchdog
	Probes        netprobe.Host
}

func subsystemsOf(h hypervisor.Hypervisor) (s subsystems) {
	s.Consoles, _ = h.(hypervisor.Consoles)
	s.PortKeeper, _ = h.(hypervisor.PortKeeper)
	s.CPUMeter, _ = h.(hypervisor.CPUMeter)
	s.Lister, _ = h.(hypervisor.Lister)
	s.SharedStorage, _ = h.(hypervisor.SharedStorage)
	s.Watchdog, _ = h.(hypervisor.Watchdog)
	s.Probes, _ = h.(netprobe.Host)
	return s
}
