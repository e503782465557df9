package daemon

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"holdfast/xen/disk/device"
	"holdfast/xen/hypervisor"
	"holdfast/xen/internal/vlan"
	"holdfast/xen/xlcfg"
)

// difference is one thing in which a running guest is not what its configuration says. A domain that the pool creates
// from that configuration, as a twin or after a failover, would be another machine.
type difference struct {
	what, configured, running string
	disk                      bool // the guest has a disk that is not mirrored
}

func (d *difference) String() string {
	return fmt.Sprintf("%s is %s in the configuration, and %s in the running guest", d.what, d.configured, d.running)
}

// differing returns a difference, or nil if two values are equal.
func differing[T comparable](what string, configured, running T) *difference {
	if configured == running {
		return nil
	}
	text := func(v T) string { return cmp.Or(fmt.Sprint(v), "none") }
	return &difference{what: what, configured: text(configured), running: text(running)}
}

// fits refuses a configuration that is not that of the running guest.
func (g *guest) fits() error {
	if g.running == nil {
		return nil
	}
	if d := cmp.Or(g.difference(), g.storageDifference()); d != nil {
		return fmt.Errorf("%s was not started with this configuration, or was changed since: %v. Give the right file with --from, or correct it", g.definition.Name, d)
	}
	return nil
}

// difference returns the first one that the guest can see, or nil.
func (g *guest) difference() *difference {
	h := g.running.Hardware
	if h == nil {
		return cmp.Or(g.identityDifference(), g.memoryDifference())
	}
	online, most := g.config.VCPUs()
	return cmp.Or(
		g.diskDifference(h.Disks),
		g.identityDifference(),
		differing("the type", g.config.Type(), h.Type),
		differing("the memory in MiB (maxmem, or else memory)", g.config.MaxMemoryMiB(), h.MaxMemoryMiB),
		differing("vcpus", online, h.VCPUs),
		differing("maxvcpus", cmp.Or(most, h.MaxVCPUs), h.MaxVCPUs),
		differing("the use of a PCI device of the host", len(g.config["pci"]) > 0, h.Passthrough),
		g.nicDifference(h.NICs),
	)
}

// nics returns the configured NICs in the order in which the hypervisor reports them.
func (g *guest) nics() []xlcfg.NIC {
	return slices.SortedStableFunc(slices.Values(g.config.NICs()), func(a, b xlcfg.NIC) int { return a.ID - b.ID })
}

func (g *guest) identityDifference() *difference {
	if id := g.config.Text("uuid"); id != "" && !strings.EqualFold(id, g.running.UUID) {
		return differing("uuid", id, g.running.UUID)
	}
	nics := g.nics()
	if d := differing("the number of network cards (vif)", len(nics), len(g.running.MACs)); d != nil {
		return d
	}
	for i, nic := range nics {
		if nic.MAC != "" && !strings.EqualFold(nic.MAC, g.running.MACs[i]) {
			return differing(fmt.Sprintf("the MAC address of network card %d", nic.ID), nic.MAC, g.running.MACs[i])
		}
	}
	return nil
}

// firmwareMiB is how much more than its configured memory a guest may hold, for its firmware and the toolstack's pages.
const firmwareMiB = 16

// memoryDifference is for a hypervisor that only knows how much memory the guest holds now. Less may be due to its balloon.
func (g *guest) memoryDifference() *difference {
	most, holds := g.config.MaxMemoryMiB(), g.running.Memory>>20
	if g.config.Text("memory") == "" || holds <= most+firmwareMiB {
		return nil
	}
	return differing("the memory in MiB", most, holds)
}

func describeDisk(cd, readOnly bool) string {
	switch {
	case cd:
		return "a CD drive"
	case readOnly:
		return "a read-only disk"
	}
	return "a writable disk"
}

func (g *guest) diskDifference(attached []hypervisor.AttachedDisk) *difference {
	const absent = "missing"
	disks := g.config.Disks()
	for _, a := range attached {
		configured := absent
		if i := slices.IndexFunc(disks, func(d xlcfg.Disk) bool { return d.Device == a.Name }); i >= 0 {
			configured = describeDisk(disks[i].CD, disks[i].ReadOnly)
		}
		if d := differing(a.Name, configured, describeDisk(a.CD, a.ReadOnly)); d != nil {
			d.disk = !a.CD
			return d
		}
	}
	for _, d := range disks {
		if !slices.ContainsFunc(attached, func(a hypervisor.AttachedDisk) bool { return a.Name == d.Device }) {
			return differing(d.Device, describeDisk(d.CD, d.ReadOnly), absent)
		}
	}
	return nil
}

// storageDifference compares where the disks are. That is only for a new guest: the pool gives its own ones other devices.
func (g *guest) storageDifference() *difference {
	if g.running.Hardware == nil {
		return nil
	}
	for _, d := range g.config.Disks() {
		for _, a := range g.running.Hardware.Disks {
			switch {
			case a.Name != d.Device || a.CD:
			case a.Format != d.Format:
				return differing("the format of "+a.Name, d.Format, a.Format)
			case a.Target != d.Target && !device.Same(a.Target, d.Target):
				return differing("the device of "+a.Name, d.Target, a.Target)
			}
		}
	}
	return nil
}

func (g *guest) nicDifference(attached []hypervisor.AttachedNIC) *difference {
	nics := g.nics()
	if len(nics) != len(attached) {
		return differing("the number of network cards (vif)", len(nics), len(attached))
	}
	for i, nic := range nics {
		a, of := attached[i], fmt.Sprintf(" of network card %d", nic.ID)
		d := differing("the devid"+of, nic.ID, a.ID)
		if a.Unsupported == "" && (nic.Bridge != "" || !a.DefaultBridge) {
			d = cmp.Or(d, differing("the bridge"+of, cmp.Or(nic.Bridge, "the host's default"), a.Bridge))
		}
		if vlans, err := vlan.Parse(nic.VLAN); err == nil && len(vlans) > 0 { // without vlan=, complete takes the port's
			d = cmp.Or(d, differing("the VLAN"+of, vlans.String(), a.VLAN))
		}
		if d != nil {
			return d
		}
	}
	return nil
}
