package machine

import "errors"

// blockDevice is a device of the host's NBD client. A domain keeps the one that it was created with, so after a Detach it reaches no later export.
type blockDevice struct{ socket string }

// Attacher makes a process's exports the block devices of its guests. It is the value for daemon.Disks.Way.
type Attacher struct{ p *Process }

// Attacher returns that of the process.
func (p *Process) Attacher() Attacher { return Attacher{p} }

// Attach creates the device for an export. A running guest keeps the one that it has, or gets its first.
func (a Attacher) Attach(name, socket string, _ int64, running bool) (string, error) {
	m := a.p.m
	return "/dev/nbd-" + name, a.p.call(func() error {
		if !running || m.devices[name] == nil {
			m.devices[name] = &blockDevice{socket}
		}
		if d := m.domain(name); running && d != nil && d.disk.device == nil {
			d.disk.device = m.devices[name]
		}
		m.changed.Broadcast()
		return nil
	})
}

// Detach removes a device. The requests of a guest that still has it never complete.
func (a Attacher) Detach(name string) error {
	return a.p.call(func() error {
		delete(a.p.m.devices, name)
		if d := a.p.m.domain(name); d != nil {
			d.disk.disconnect()
		}
		return nil
	})
}

// Prepare has nothing to do.
func (a Attacher) Prepare() error { return a.p.touch() }

// Refresh has nothing to do: the device has no cache.
func (a Attacher) Refresh(string) error { return a.p.touch() }

// Grow has nothing to do: guests use a fixed part of their disk.
func (a Attacher) Grow(_, _ string, _ int64) error { return a.p.touch() }

// Below returns the guest's own device: no guest writes to it past the mirror.
func (a Attacher) Below(_, device string) (string, error) { return device, a.p.touch() }

// StepIn is never needed, because of what Below returns.
func (a Attacher) StepIn(_, _ string, _ int64) error { return errors.ErrUnsupported }

// StepOut is never needed either.
func (a Attacher) StepOut(_, _ string) error { return errors.ErrUnsupported }

// Stepped reports false.
func (a Attacher) Stepped(string) bool { return false }

// Bypassed reports false.
func (a Attacher) Bypassed(string) (bool, error) { return false, nil }
