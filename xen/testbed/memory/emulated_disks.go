package memory

import "holdfast/xen/hypervisor"

// SetDiskRedirector has the host's domains pass RedirectDisks on to a stand-in for their device model. Without one they emulate no disks.
func (h *Host) SetDiskRedirector(m hypervisor.DiskRedirector) { h.redirector.Store(&m) }

// RedirectDisks implements hypervisor.DiskRedirector.
func (d *Domain) RedirectDisks(serve func(hypervisor.EmulatedDisk) (string, error)) error {
	if m := d.host.redirector.Load(); m != nil {
		return (*m).RedirectDisks(serve)
	}
	return nil
}

// DiskProperties implements hypervisor.Domain. These guests are told nothing about their disks.
func (*Domain) DiskProperties() (map[string]hypervisor.DiskProperties, error) { return nil, nil }
