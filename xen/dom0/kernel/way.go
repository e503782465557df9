package kernel

import "holdfast/xen/hypervisor"

// Way is this package as an interface's value.
type Way struct{}

// Prepare loads the kernel's module.
func (Way) Prepare() error { return load() }

// Attach, Grow, Refresh, Detach, Below, StepIn, StepOut, Strayed and Stepped are the package's functions.
func (Way) Attach(name, socket string, size int64, running bool) (string, error) {
	return Attach(name, socket, size, running)
}
func (Way) Grow(name, own string, size int64) error    { return Grow(name, own, size) }
func (Way) Refresh(name string) error                  { return Refresh(name) }
func (Way) Detach(name string) error                   { return Detach(name) }
func (Way) Below(name, device string) (string, error)  { return Below(name, device) }
func (Way) StepIn(device, to string, size int64) error { return StepIn(device, to, size) }
func (Way) StepOut(name, device string) error          { return StepOut(name, device) }
func (Way) Bypassed(device string) (bool, error)       { return Bypassed(device) }
func (Way) Stepped(name string) bool                   { return Stepped(name) }

// Describe is the package's function.
func (Way) Describe(path string) (hypervisor.DiskProperties, error) { return Describe(path) }
