package hypervisor

// Hardware is the virtual hardware of a running domain, including what was attached or changed after it started.
type Hardware struct {
	// Manager is the toolstack that owns the domain, such as libvirt. If it is not empty, no other field is set.
	Manager string

	Type            string // pv, pvh or hvm
	MaxMemoryMiB    uint64 // the most that it can have, whatever its balloon holds
	VCPUs, MaxVCPUs uint64 // online, and in all
	StubDomain      bool   // its device model runs in a domain of its own
	Passthrough     bool   // it has a PCI or USB device of the host
	Disks           []AttachedDisk
	NICs            []AttachedNIC // in the order of their IDs
}

// AttachedDisk is a disk or CD drive of a running domain.
type AttachedDisk struct {
	Name         string // such as xvda
	Target       string // the device or file in dom0
	Format       string // raw, qcow2, …
	CD, ReadOnly bool
	DriverDomain bool // another domain than dom0 serves it
}

// AttachedNIC is a NIC of a running domain.
type AttachedNIC struct {
	ID     int
	Bridge string
	// DefaultBridge says that a configuration without a bridge would get the same one on this host.
	DefaultBridge bool
	// VLAN is the VLANs of its bridge port as xl's vlan= has them; empty: the bridge does not filter VLANs.
	VLAN string
	// DefaultVLAN says that a configuration without vlan= would get the same.
	DefaultVLAN bool
	// Unsupported is why Holdfast cannot control its traffic, as a phrase such as "is routed"; empty: it can.
	Unsupported string
}

// Screener is the part of a Hypervisor that knows set-ups of its host in which a guest would boot, but could not be protected.
type Screener interface {
	// Screen returns why this host cannot protect a guest, or nil.
	Screen(definition Definition) error
}
