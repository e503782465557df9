package manage

import (
	"errors"
	"fmt"
	"slices"

	"holdfast/engine/model"
	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/disk"
	"holdfast/xen/disk/device"
	"holdfast/xen/hypervisor"
	"holdfast/xen/vm/guestconfig"
)

// candidate is what this host found out about a guest that an operator wants to protect. The errors are kept for the planner,
// because none of them matters if the pool turns out to have the VM already.
type candidate struct {
	spec    *guestconfig.Spec
	specErr error

	domain    hypervisor.Domain // nil if the guest does not run here
	domainErr error

	levelErr error // why the guest cannot have the level

	autostart    string // the file that makes the host start the guest at boot, if any
	autostartErr error

	disks    *hypervisor.Disks // nil if it has none
	disksErr error

	stale     string       // which data of a forgotten VM its disks lack; empty: none
	staleSeen []staleDisks // the list in which that was looked up
}

// inspectGuest parses the configuration in a protect command, and looks at the guest's domain. It returns nil if the command has no
// configuration. The hypervisor can stall, so it must not be called in the loop.
func (m *protectCommands) inspectGuest(r *v1.Protect, level model.Level) *candidate {
	if r.Config == "" {
		return nil
	}
	c, h := &candidate{}, m.cfg.Hypervisor
	if c.spec, c.specErr = guestconfig.ParseNew(m.cfg.Toolstack, r.Vm, r.Config); c.specErr != nil || h == nil {
		return c
	}
	if c.domain, c.domainErr = h.Find(r.Vm); c.domain != nil {
		var traits hypervisor.Traits
		traits, c.domainErr = c.domain.Traits()
		c.spec.Running = &traits
	}
	c.levelErr = c.spec.Check(level)
	c.autostart, c.autostartErr = h.Boots(r.Vm)
	return c
}

// inspectCandidate is inspectGuest, and also looks at the disks that are to be mirrored.
func (m *protectCommands) inspectCandidate(r *v1.Protect, level model.Level) (*candidate, error) {
	c := m.inspectGuest(r, level)
	if c == nil || c.specErr != nil || m.cfg.Hypervisor == nil || len(c.spec.Disks) == 0 {
		return c, nil
	}
	var protected []hypervisor.Definition
	if err := m.node.Do(func() { protected, c.staleSeen = m.protectedHere(), m.staleDisksHere() }); err != nil {
		return nil, err
	}
	if c.disks, c.disksErr = m.inspectDisks(c.spec, protected); c.disksErr == nil {
		c.stale = describeStale(c.staleSeen, m.node.Self(), r.Vm, c.disks.All())
		c.disksErr = m.cfg.Volumes.Describe(r.Vm, c.spec, c.domain, c.disks)
	}
	return c, nil
}

// maxDisks is how many disks of one guest the pool mirrors.
const maxDisks = 32

// inspectDisks opens the disks of a guest that has at least one, and returns them as its definition is to have them. protected are
// the VMs whose devices on this host are taken.
func (m *core) inspectDisks(spec *guestconfig.Spec, protected []hypervisor.Definition) (*hypervisor.Disks, error) {
	var all []hypervisor.Disk
	var total int64
	for _, d := range spec.Disks {
		one, err := m.inspectUnused(d, all, protected)
		if err != nil {
			return nil, fmt.Errorf("disk %s of %s: %w", d.Name, spec.Definition.Name, err)
		}
		total += one.Size
		all = append(all, one)
	}
	if len(all) > maxDisks {
		return nil, fmt.Errorf("the VM %s has %d disks, and Holdfast mirrors at most %d", spec.Definition.Name, len(all), maxDisks)
	}
	return &hypervisor.Disks{Disk: all[0], More: all[1:], Extent: m.cfg.Volumes.ExtentSize(total)}, nil
}

// inspectUnused returns a disk on a device of this host as a definition is to have it, or why that device cannot be used.
func (m *core) inspectUnused(d guestconfig.Disk, others []hypervisor.Disk, protected []hypervisor.Definition) (one hypervisor.Disk, err error) {
	self := m.node.Self()
	one = hypervisor.Disk{Name: d.Name, Devices: map[model.NodeID]string{self: d.Target}}
	if one.Size, err = sizeOfUnused(d, self, others, protected); err != nil {
		return one, err
	}
	one.Identity, err = m.cfg.Volumes.Identify(d.Target)
	return one, err
}

// sizeOfUnused returns the size of a disk, or why the pool cannot mirror it beside the guest's other disks and those of protected VMs.
func sizeOfUnused(d guestconfig.Disk, self model.NodeID, others []hypervisor.Disk, protected []hypervisor.Definition) (int64, error) {
	switch err := d.Check(); {
	case err != nil:
		return 0, err
	case slices.ContainsFunc(others, func(other hypervisor.Disk) bool { return other.Name == d.Name }):
		return 0, errors.New("another disk of the VM has the same name")
	case usesDevice(others, self, d.Target):
		return 0, fmt.Errorf("another disk of the VM is also on %s", d.Target)
	}
	for _, vm := range protected {
		if vm.Disks != nil && usesDevice(vm.Disks.All(), self, d.Target) || hasSharedDisk(vm, d.Target) {
			return 0, fmt.Errorf("%s has its disk on %s", vm.Name, d.Target)
		}
	}
	size, err := device.SizeOf(d.Target)
	if err == nil && (size == 0 || size%disk.Sector != 0) {
		err = fmt.Errorf("%s has %d bytes, and a disk must consist of whole sectors of %d bytes", d.Target, size, disk.Sector)
	}
	return size, err
}

// usesDevice reports whether one of some disks is on a device of this host, by whatever name. It must not be called in the loop.
func usesDevice(disks []hypervisor.Disk, self model.NodeID, path string) bool {
	return slices.ContainsFunc(disks, func(d hypervisor.Disk) bool { return device.Same(d.Devices[self], path) })
}

// hasSharedDisk is usesDevice for a VM on shared storage.
func hasSharedDisk(vm hypervisor.Definition, path string) bool {
	return vm.Shared != nil && slices.ContainsFunc(vm.Shared.Disks, func(d hypervisor.SharedDisk) bool { return device.Same(d.Path, path) })
}
