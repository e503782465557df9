package daemon

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"holdfast/engine/model"
	"holdfast/xen/disk"
	"holdfast/xen/disk/device"
	"holdfast/xen/hypervisor"
	"holdfast/xen/xlcfg"
)

// disks returns the disks of a guest that is taken in; nil: it has none, or this host keeps none. CD drives are none: they go with the guest, and their
// discs stay. protected are the VMs that have a copy on this host. It opens devices, and must not be called in the loop.
func (o *operators) disks(g *guest, protected []hypervisor.Definition) (*hypervisor.Disks, error) {
	if o.d.cfg.Disks.Folder == "" {
		return nil, nil
	}
	var all []hypervisor.Disk
	total := int64(0)
	for _, d := range g.config.Disks() {
		if d.CD {
			continue
		}
		size, err := o.sizeOf(&d, all, protected)
		if err != nil {
			return nil, fmt.Errorf("disk %s of %s: %w", d.Device, g.definition.Name, err)
		}
		total += size
		all = append(all, hypervisor.Disk{Name: d.Device, Size: size, Devices: map[model.NodeID]string{o.d.cfg.Engine.ID: d.Target}})
	}
	switch {
	case len(all) == 0:
		return nil, nil
	case len(all) > mostDisks:
		return nil, fmt.Errorf("there are %d disks of %s, and the pool can keep %d", len(all), g.definition.Name, mostDisks)
	}
	return &hypervisor.Disks{Disk: all[0], More: all[1:], Extent: extentOf(total)}, nil
}

// mostDisks is how many disks of one guest the pool keeps.
const mostDisks = 32

// sizeOf returns the size of a disk that the guest has beside others, or why the pool cannot keep it.
func (o *operators) sizeOf(d *xlcfg.Disk, others []hypervisor.Disk, protected []hypervisor.Definition) (int64, error) {
	self := o.d.cfg.Engine.ID
	switch {
	case d.Device == "" || strings.Trim(strings.ToLower(d.Device), "abcdefghijklmnopqrstuvwxyz0123456789") != "":
		return 0, errors.New("its configuration has to say what the guest calls it: vdev=xvda")
	case d.Special != "":
		return 0, fmt.Errorf("it has %s, and the pool keeps what dom0 gives to guests", d.Special)
	case unusableTarget(d) != nil:
		return 0, unusableTarget(d)
	case d.Format != "raw":
		return 0, fmt.Errorf("it has the format %s, and the pool keeps raw ones: qemu-img convert makes one of it", d.Format)
	case slices.ContainsFunc(others, func(other hypervisor.Disk) bool { return other.Name == d.Device }):
		return 0, errors.New("another disk of the guest has the same name")
	case taken(others, self, d.Target):
		return 0, fmt.Errorf("another disk of the guest is on %s as well", d.Target)
	}
	for _, definition := range protected {
		if definition.Disks != nil && taken(definition.Disks.All(), self, d.Target) {
			return 0, fmt.Errorf("%s has its disk on %s", definition.Name, d.Target)
		}
	}
	size, err := device.SizeOf(d.Target)
	if err == nil && (size == 0 || size%disk.Sector != 0) {
		err = fmt.Errorf("%s has %d bytes, and a disk has whole sectors of %d", d.Target, size, disk.Sector)
	}
	return size, err
}

// taken reports whether one of some disks is on a device of a host, by whatever name.
func taken(disks []hypervisor.Disk, host model.NodeID, path string) bool {
	return slices.ContainsFunc(disks, func(d hypervisor.Disk) bool { return device.Same(d.Devices[host], path) })
}
