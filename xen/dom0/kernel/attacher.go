package kernel

import "holdfast/xen/hypervisor"

// Attacher implements hypervisor.Attacher with the kernel's NBD client and device mapper.
type Attacher struct{}

// Prepare loads the kernel's module.
func (Attacher) Prepare() error { return load() }

// Attach and the following methods call the package's functions.
func (Attacher) Attach(d hypervisor.ServedDisk, running bool) (string, error) {
	return Attach(d.Name, d.Socket, d.Size, running)
}
func (Attacher) Detach(d hypervisor.ServedDisk) error                    { return Detach(d.Name) }
func (Attacher) Resize(d hypervisor.ServedDisk) error                    { return Grow(d.Name, d.Own, d.Size) }
func (Attacher) Invalidate(d hypervisor.ServedDisk) error                { return Refresh(d.Name) }
func (Attacher) Backing(d hypervisor.ServedDisk) (string, error)         { return Below(d.Name, d.Own) }
func (Attacher) HasBacking(d hypervisor.ServedDisk) bool                 { return Stepped(d.Name) }
func (Attacher) Interpose(d hypervisor.ServedDisk, to string) error      { return StepIn(d.Own, to, d.Size) }
func (Attacher) Bypassed(d hypervisor.ServedDisk) (bool, error)          { return Bypassed(d.Own) }
func (Attacher) Restore(d hypervisor.ServedDisk) error                   { return StepOut(d.Name, d.Own) }
func (Attacher) Describe(path string) (hypervisor.DiskProperties, error) { return Describe(path) }
