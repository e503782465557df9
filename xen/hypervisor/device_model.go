package hypervisor

import (
	"errors"
)

// ErrDeviceModelExited says that the process which emulated a guest's devices no longer exists.
var ErrDeviceModelExited = errors.New("QEMU has exited")

// DeviceModelMeter is a domain whose device model may take the host's own memory.
type DeviceModelMeter interface {
	// DeviceModelExcess returns what the device model takes beyond its usual size, as a share of that memory. It may hang with xenstored.
	DeviceModelExcess() (share float64, err error)
}
