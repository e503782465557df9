package volume

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"time"

	"holdfast/engine/model"
	"holdfast/xen/core/node"
	"holdfast/xen/disk"
	"holdfast/xen/hypervisor"
	"holdfast/xen/vm/guestconfig"
)

// What a guest was told about its disks stays true behind the mirror. The properties are part of the VM's definition, so they reach the
// other host and survive restarts. They also outlast a reconnect of the guest's driver, because the layers above that, such as the
// guest's own LVM, do not ask again.

// maxSectorSize is the largest sector that the kernel's NBD client and Xen's block protocol support.
const maxSectorSize = 4096

// Describe fills in the properties of the disks of a guest that is about to be protected. domain is nil unless the guest runs. It reads
// sysfs and xenstore, and must not be called in the loop.
func (s *Store) Describe(vm string, spec *guestconfig.Spec, domain hypervisor.Domain, disks *hypervisor.Disks) error {
	told, err := toldProperties(domain)
	if err != nil {
		return fmt.Errorf("read the properties of the disks of %s: %w", vm, err)
	}
	for i, config := range spec.Disks {
		if domain != nil && config.QEMU && !spec.OnlyEmulated {
			return fmt.Errorf("disk %s of %s has backendtype=qdisk, so its writes may complete in dom0's page cache, where the mirror "+
				"does not see them. Shut the VM down, and protect it with --boot", config.Name, vm)
		}
		if nthDisk(disks, i).Properties, err = s.cfg.describe(config.Target, config, told[config.Name]); err != nil {
			return fmt.Errorf("disk %s of %s: %w", config.Name, vm, err)
		}
	}
	return nil
}

// describe returns the properties of a disk on a device. told is what its running guest was told, if anything.
func (c *Config) describe(path string, config guestconfig.Disk, told hypervisor.DiskProperties) (p hypervisor.DiskProperties, err error) {
	p = hypervisor.DiskProperties{SectorSize: disk.Sector, Discard: true}
	if c.Attacher != nil && !config.QEMU { // QEMU presents a device like a file
		if p, err = c.Attacher.Describe(path); err != nil {
			return p, err
		}
	}
	p.SectorSize = cmp.Or(told.SectorSize, p.SectorSize)
	p.WriteThrough = p.WriteThrough || told.WriteThrough
	p.Discard = (p.Discard || told.Discard) && !config.ReadOnly && !config.NoDiscard
	if p.SectorSize > maxSectorSize {
		return p, fmt.Errorf("%s has sectors of %d bytes, and the pool supports up to %d", path, p.SectorSize, maxSectorSize)
	}
	return p, nil
}

// toldProperties returns what the guest of a domain was told, by disk. domain may be nil.
func toldProperties(domain hypervisor.Domain) (map[string]hypervisor.DiskProperties, error) {
	if domain == nil {
		return nil, nil
	}
	return domain.DiskProperties()
}

func nthDisk(disks *hypervisor.Disks, n int) *hypervisor.Disk {
	if n == 0 {
		return &disks.Disk
	}
	return &disks.More[n-1]
}

// adoptProperties uses recovered properties from now on, and has the pool record them.
func (v *Volume) adoptProperties(found []hypervisor.DiskProperties) {
	if len(found) != len(v.disks) { // disks were added or removed meanwhile
		return
	}
	v.disks = slices.Clone(v.disks)
	for i, p := range found {
		if p.Known() {
			v.disks[i].properties = p
		}
	}
	go v.recordProperties(found)
}

// errRecorded ends an attempt to record properties that is not needed any more.
var errRecorded = errors.New("the properties are recorded, or the VM is gone")

// recordRetry is the pause after the pool could not record properties, as without a quorum.
const recordRetry = 10 * time.Second

// recordProperties adds them to the VM's definition. It returns when they are there or the daemon ends, and is not for the loop.
func (v *Volume) recordProperties(all []hypervisor.DiskProperties) {
	n, id := v.node, v.env.ID
	change := func() (model.Command, error) {
		definition, known := n.Definition(id)
		if !known || v.released || definition.Disks.Properties.Known() || len(all) != len(definition.Disks.All()) {
			return model.Command{}, errRecorded
		}
		for i, p := range all {
			nthDisk(definition.Disks, i).Properties = p
		}
		return n.Write(model.DocumentKey{VM: id, Number: node.DocumentDefinition}, definition), nil
	}
	for {
		err := n.Rewrite(n.Context(), change)
		if err == nil || errors.Is(err, errRecorded) || !n.Sleep(recordRetry) {
			return
		}
		n.Log().Warn("retrying to record the properties of disks", "vm", v.env.Name, "error", err)
	}
}
