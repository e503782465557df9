package daemon

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"time"

	"holdfast/engine/model"
	"holdfast/xen/disk"
	"holdfast/xen/disk/nbd"
	"holdfast/xen/hypervisor"
	"holdfast/xen/xlcfg"
)

// What a guest was told about its disks stays true behind the mirror. The properties are part of the VM's definition, so they reach the other host and
// survive restarts. They also outlast a reconnect of the guest's driver, because the layers above that, such as the guest's own LVM, do not ask again.

// DiskDescriber is a DiskWay that knows the properties of this host's devices. Without one, every disk has those of a file.
type DiskDescriber interface {
	// Describe returns what a guest is told about a disk that is on a device or file.
	Describe(path string) (hypervisor.DiskProperties, error)
}

// maxSectorSize is the largest sector that the kernel's NBD client and Xen's block protocol support.
const maxSectorSize = 4096

// describeDisk returns the properties of a disk on a device. told is what its running guest was told, if anything.
func (d *Daemon) describeDisk(path string, config xlcfg.Disk, told hypervisor.DiskProperties) (p hypervisor.DiskProperties, err error) {
	p = hypervisor.DiskProperties{SectorSize: disk.Sector, Discard: true}
	if way, can := d.cfg.Disks.Way.(DiskDescriber); can && config.BackendType != "qdisk" { // QEMU presents a device like a file
		if p, err = way.Describe(path); err != nil {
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
	if reporter, can := domain.(hypervisor.DiskReporter); can {
		return reporter.DiskProperties()
	}
	return nil, nil
}

// describeDisks fills in the properties of the disks of a guest that is about to be protected. domain is nil unless it runs. It reads sysfs and
// xenstore, and must not be called in the loop.
func (d *Daemon) describeDisks(g *guest, domain hypervisor.Domain, disks *hypervisor.Disks) error {
	told, err := toldProperties(domain)
	if err != nil {
		return fmt.Errorf("read the properties of the disks of %s: %w", g.definition.Name, err)
	}
	for i, config := range mirroredDisks(g.config) {
		if domain != nil && config.BackendType == "qdisk" && !g.config.OnlyEmulated() {
			return fmt.Errorf("disk %s of %s has backendtype=qdisk, so its writes may complete in dom0's page cache, where the mirror does not see them. "+
				"Shut the guest down, and protect it with --boot", config.Device, g.definition.Name)
		}
		one := nthDisk(disks, i)
		if one.Properties, err = d.describeDisk(config.Target, config, told[config.Device]); err != nil {
			return fmt.Errorf("disk %s of %s: %w", config.Device, g.definition.Name, err)
		}
	}
	return nil
}

// mirroredDisks returns the disks of a configuration that the pool keeps, in the order of the VM's definition.
func mirroredDisks(config xlcfg.Config) []xlcfg.Disk {
	return slices.DeleteFunc(config.Disks(), func(d xlcfg.Disk) bool { return d.CD })
}

func nthDisk(disks *hypervisor.Disks, n int) *hypervisor.Disk {
	if n == 0 {
		return &disks.Disk
	}
	return &disks.More[n-1]
}

// servesSectors returns why a host could not give a guest the sectors that it has, or nil.
func (d *Daemon) servesSectors(g *guest, host model.NodeID, hosts map[model.NodeID]hypervisor.Machine) error {
	machine, known := hosts[host]
	if g.definition.Disks == nil || !known || machine.DiskProperties {
		return nil
	}
	for _, one := range g.definition.Disks.All() {
		if one.Properties.SectorSize > disk.Sector {
			return fmt.Errorf("disk %s of %s has sectors of %d bytes, which the version of Holdfast on %s cannot serve. Upgrade it there, or choose another host",
				one.Name, g.definition.Name, one.Properties.SectorSize, d.memberName(host))
		}
	}
	return nil
}

// writesThrough takes note of a request for a disk, and reports whether the guest counts on that disk's writes to be durable without a flush.
// Where that is unknown, it does until it has flushed once.
func (f *frontend) writesThrough(which int, r *nbd.Request) bool {
	if p := f.s.disks[which].properties; p.Known() {
		return p.WriteThrough
	}
	f.flushed[which] = f.flushed[which] || r.Op == nbd.Flush
	return !f.flushed[which]
}

// recoverProperties finds the properties that an earlier release did not record, if this host has the devices that the guest brought. It returns a job
// for the opener, to be run before the engine hears that the copy is open: the guest's first write must already be treated accordingly.
func (s *storage) recoverProperties() func() {
	d, disks := s.v.d, s.disks
	parsed, _ := xlcfg.Parse(s.v.definition.Config) // withDevices reports what is wrong with it
	configs := mirroredDisks(parsed)
	if len(configs) != len(disks) || slices.ContainsFunc(disks, func(one served) bool { return one.properties.Known() || one.own == "" }) {
		return func() {}
	}
	var domain hypervisor.Domain
	if i := s.v.instance; i != nil && i.ready {
		domain = i.domain
	}
	return func() {
		told, err := toldProperties(domain)
		found := make([]hypervisor.DiskProperties, len(disks))
		for i, one := range disks {
			path := s.place.Disks[i].Path
			p, failure := d.describeDisk(path, configs[i], told[configs[i].Device])
			if path == one.own { // the guest has been started by the pool since, which had only one sector size
				p.SectorSize = disk.Sector
			}
			found[i], err = p, errors.Join(err, failure)
		}
		if err != nil {
			s.v.failed("find the properties of its disks", err)
			return
		}
		d.call(func() {
			s.setProperties(found)
			go s.recordProperties(found)
		})
	}
}

// setProperties takes over those that are known, by disk.
func (s *storage) setProperties(all []hypervisor.DiskProperties) {
	s.disks = slices.Clone(s.disks) // jobs beside the loop may hold the old slice
	for i, p := range all {
		if p.Known() {
			s.disks[i].properties = p
		}
	}
}

// errRecorded ends an attempt to record properties that is not needed any more.
var errRecorded = errors.New("the properties are recorded, or the VM is gone")

// recordRetry is the pause after the pool could not record properties, as without a quorum.
const recordRetry = 10 * time.Second

// recordProperties adds them to the VM's definition in the pool's log. It returns when they are there, or the daemon ends.
func (s *storage) recordProperties(all []hypervisor.DiskProperties) {
	d, id := s.v.d, s.v.id
	change := func() (model.Order, error) {
		definition, known := d.definition(id)
		if !known || d.vms[id] != s.v || definition.Disks.Properties.Known() {
			return model.Order{}, errRecorded
		}
		for i, p := range all {
			nthDisk(definition.Disks, i).Properties = p
		}
		return d.write(model.DocumentKey{VM: id, Number: documentDefinition}, definition), nil
	}
	for {
		err := d.rewrite(d.ctx, change)
		if err == nil || errors.Is(err, errRecorded) {
			return
		}
		select {
		case <-time.After(recordRetry):
			d.log.Warn("retrying to record the properties of disks", "vm", s.v.definition.Name, "error", err)
		case <-d.ctx.Done():
			return
		}
	}
}

// bypassHostCache keeps the writes to emulated disks out of dom0's page cache, where they would be lost with the host although the guest saw them
// complete. A guest that cannot have this still runs, and keeps all that it flushed. It is for the worker.
func (s *shell) bypassHostCache(v *vm) {
	bypasser, can := s.domain.(hypervisor.CacheBypasser)
	if !can || v.storage == nil || s.direct {
		return
	}
	s.direct = true
	err := bypasser.BypassHostCache()
	if err == nil || errors.Is(err, hypervisor.ErrGone) {
		return
	}
	v.d.call(func() {
		name, host := v.definition.Name, v.d.memberName(v.d.cfg.Engine.ID)
		v.d.operators.say(warning, "host-cache", name, host,
			"The emulated disks of %s use the page cache of %s (%v). If that host fails, writes that the guest has not flushed can be lost.", name, host, err)
	})
}
