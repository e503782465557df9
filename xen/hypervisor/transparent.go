package hypervisor

import "errors"

// ErrNotTransparent is wrapped by Twin.Configure when this twin cannot resume from the guest's transparent checkpoints, although it
// could from cooperative ones. If Twin.Load wraps it, the twin is void.
var ErrNotTransparent = errors.New("the twin cannot resume from a transparent checkpoint")

// Method is how a guest is stopped for a checkpoint.
type Method string

// The methods.
const (
	// Cooperative: the guest suspends itself, and sets up its event channels and devices again when it resumes in the twin.
	Cooperative Method = "cooperative"
	// Transparent: the guest is stopped from outside, and does not notice.
	Transparent Method = "transparent"
)

// TransparentSource is a Source that can stop a guest with Xen's drivers without its help. Only a Twin that ResumesTransparent can resume from such a
// checkpoint. The two methods may alternate freely.
type TransparentSource interface {
	// AllowTransparent says whether later calls of Stop may do so; at first they may not. It returns at once. The guest's kernel is then
	// verified in the background, and Stop is cooperative until that has succeeded.
	AllowTransparent(allow bool)
	// Verifying reports whether that is under way for the first time.
	Verifying() bool
	// Method returns how the last Stop has stopped the guest. If that was Cooperative although it was allowed to be Transparent, reason is a
	// clause that says why. A guest without Xen's drivers is always Transparent, and any twin can resume it.
	Method() (method Method, reason string)
}

// AttemptCounter is a TransparentSource that may have to stop a guest several times, because some moments are not safe for a checkpoint.
type AttemptCounter interface {
	// Attempts returns how often the last Stop has tried that.
	Attempts() int
}

// DeviceReuser is a TransparentSource that leaves a device model running if the guest has seen nothing of it since its state was saved.
// state.Machine.Devices is then that state again.
type DeviceReuser interface {
	// ReusedDevices reports whether the Take since the last Stop has done so. unavailable is set if none ever will, and says why.
	ReusedDevices() (reused bool, unavailable error)
}
