package machine

import (
	"holdfast/xen/hypervisor"
	"holdfast/xen/vm/guestconfig"
)

// dom0MiB is what a host with a capacity has besides that.
const dom0MiB = 1024

// SetCapacity gives the machines of a name so many MiB for guests. From then on, each guest's domain takes the memory of its VM.
// Other machines do not say how much memory they have, and always have plenty.
func (l *LAN) SetCapacity(name string, mib int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.capacities == nil {
		l.capacities = map[string]int{}
	}
	l.capacities[name] = mib
}

// MemoryMiB returns the memory in a VM's configuration.
func (l *LAN) MemoryMiB(name string) (uint64, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	v, err := l.find(name)
	if err != nil {
		return 0, err
	}
	return l.sizeOf(v).MemoryMiB, nil
}

// sizeOf returns the largest guest whose domain, with the hypervisor's overhead, takes no more than the VM's memory.
func (l *LAN) sizeOf(v *vm) *guestconfig.Spec {
	spec := &guestconfig.Spec{MemoryMiB: 1, VCPUs: 1}
	if len(l.capacities) > 0 {
		spec.MemoryMiB = uint64(max(v.spec.Memory, 1))
	}
	for spec.MemoryMiB > 1 && spec.MemoryNeeded()>>20 > uint64(v.spec.Memory) {
		spec.MemoryMiB--
	}
	return spec
}

// describe returns what the toolstack says of the machine.
func (m *Machine) describe() hypervisor.Machine {
	d := hypervisor.Machine{Release: hypervisor.Release{Xen: "4.17.5", DeviceModel: "7.2.9"}, Free: 16 << 30}
	if mib := uint64(m.lan.capacities[m.name]); mib != 0 {
		d.Memory, d.Free = (mib+dom0MiB)<<20, mib<<20
		for v := range m.domains {
			d.Free -= min(d.Free, m.lan.sizeOf(v).MemoryNeeded())
		}
	}
	return d
}
