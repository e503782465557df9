package runner

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"holdfast/engine/model"
	"holdfast/xen/disk"
	"holdfast/xen/disk/device"
	"holdfast/xen/hypervisor"
	"holdfast/xen/vm/guestconfig"
)

// InspectUnused returns a disk on a device of this host as a definition is to have it, or why that device cannot be used.
func (m *Core) InspectUnused(d guestconfig.Disk, others []hypervisor.Disk, protected []hypervisor.Definition) (one hypervisor.Disk, err error) {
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
		if vm.Disks != nil && usesDevice(vm.Disks.All(), self, d.Target) || HasSharedDisk(vm, d.Target) {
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

// HasSharedDisk is usesDevice for a VM on shared storage.
func HasSharedDisk(vm hypervisor.Definition, path string) bool {
	return vm.Shared != nil && slices.ContainsFunc(vm.Shared.Disks, func(d hypervisor.SharedDisk) bool { return device.Same(d.Path, path) })
}

// Reservation returns the step that claims this host's devices for the named disks of a VM, before the pool decides about them.
func (m *Core) Reservation(id model.VMID, definition hypervisor.Definition, disks []hypervisor.Disk) func(context.Context) error {
	var names []string
	for _, d := range disks {
		if d.Devices[m.node.Self()] != "" {
			names = append(names, d.Name)
		}
	}
	return func(ctx context.Context) error {
		if len(names) == 0 {
			return nil
		}
		return m.cfg.Volumes.Reserve(ctx, id, definition, names)
	}
}
