package machine

import (
	"context"
	"errors"

	"holdfast/xen/hypervisor"
)

func (h host) CheckToolstack(ctx context.Context) error {
	return h.p.call(func() error { return h.p.awaitContext(ctx, func() bool { return !h.p.m.toolstackHangs }) })
}

// KillDeviceModel stops a guest that depends on emulated devices, and leaves its domain alive. It reports whether the guest runs here.
func (m *Machine) KillDeviceModel(name string) bool {
	return m.hit(name, func(d *domain) { d.modelExited = true })
}

func (h domainHandle) CheckDeviceModel(context.Context) error {
	return h.call(func() error {
		if h.d.modelExited {
			return errors.Join(hypervisor.ErrBroken, hypervisor.ErrDeviceModelExited)
		}
		return nil
	})
}
