package capability

import (
	"context"
	"errors"

	"holdfast/xen/hypervisor"
)

// ToolstackChecker is a hypervisor that can show that it could create a domain now.
type ToolstackChecker interface {
	// CheckToolstack is cheap enough to be called every few seconds, from one goroutine. If the toolstack hangs, it may hang too.
	CheckToolstack(ctx context.Context) error
}

// ErrDeviceModelExited says that the process which emulated a guest's devices no longer exists.
var ErrDeviceModelExited = errors.New("QEMU has exited")

// DeviceModelChecker is a domain that may have a device model.
type DeviceModelChecker interface {
	// CheckDeviceModel returns nil as soon as the device model has responded, or if the domain has none. It waits for one that
	// hangs until ctx ends. An error that wraps ErrDeviceModelExited also wraps hypervisor.ErrBroken if the guest cannot go on.
	CheckDeviceModel(ctx context.Context) error
}

// DeviceModelMeter is a domain whose device model may take the host's own memory.
type DeviceModelMeter interface {
	// DeviceModelExcess returns what the device model takes beyond its usual size, as a share of that memory. It may hang with xenstored.
	DeviceModelExcess() (share float64, err error)
}

// DeviceModelMeterOf returns d if it is one, or nil.
func DeviceModelMeterOf(d hypervisor.Domain) DeviceModelMeter { return as[DeviceModelMeter](d) }
