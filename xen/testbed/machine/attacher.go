package machine

import (
	"errors"

	"holdfast/xen/hypervisor"
)

// blockDevice is a device of the host's NBD client. A domain keeps the one that it was created with, so after a Detach it reaches no later export.
type blockDevice struct{ socket string }

// Attacher makes a process's exports the block devices of its guests. It is the value for daemon.Disks.Attacher.
type Attacher struct{ p *Process }

// Attacher returns that of the process.
func (p *Process) Attacher() Attacher { return Attacher{p} }

// Attach creates the device for an export. A running guest keeps the one that it has, or gets its first.
func (a Attacher) Attach(disk hypervisor.ServedDisk, running bool) (string, error) {
	m, name := a.p.m, disk.Name
	return "/dev/nbd-" + name, a.p.call(func() error {
		if !running || m.devices[name] == nil {
			m.devices[name] = &blockDevice{disk.Socket}
		}
		if d := m.domain(name); running && d != nil && d.disk.device == nil {
			d.disk.device = m.devices[name]
		}
		m.changed.Broadcast()
		return nil
	})
}

// Detach removes a device. The requests of a guest that still has it never complete.
func (a Attacher) Detach(disk hypervisor.ServedDisk) error {
	return a.p.call(func() error {
		delete(a.p.m.devices, disk.Name)
		if d := a.p.m.domain(disk.Name); d != nil {
			d.disk.disconnect()
		}
		return nil
	})
}

// Prepare has nothing to do.
func (a Attacher) Prepare() error { return a.p.touch() }

// Invalidate has nothing to do: the device has no cache.
func (a Attacher) Invalidate(hypervisor.ServedDisk) error { return a.p.touch() }

// Resize has nothing to do: guests use a fixed part of their disk.
func (a Attacher) Resize(hypervisor.ServedDisk) error { return a.p.touch() }

// Backing returns the guest's own device: no guest writes to it past the mirror.
func (a Attacher) Backing(d hypervisor.ServedDisk) (string, error) { return d.Own, a.p.touch() }

// Interpose is never needed, because of what Backing returns.
func (a Attacher) Interpose(hypervisor.ServedDisk, string) error { return errors.ErrUnsupported }

// Restore is never needed either.
func (a Attacher) Restore(hypervisor.ServedDisk) error { return errors.ErrUnsupported }

// HasBacking reports false.
func (a Attacher) HasBacking(hypervisor.ServedDisk) bool { return false }

// Bypassed reports false.
func (a Attacher) Bypassed(hypervisor.ServedDisk) (bool, error) { return false, nil }

// DeviceEvents reports that they are not counted.
func (a Attacher) DeviceEvents() uint64 { return 0 }

// Describe returns the properties of a file.
func (a Attacher) Describe(string) (hypervisor.DiskProperties, error) {
	return hypervisor.DiskProperties{SectorSize: 512, Discard: true}, nil
}
