package volume

import (
	"errors"

	"holdfast/xen/hypervisor"
)

// Disk is one of a guest's mirrored disks on this host.
type Disk struct {
	// Name is unique on the host: the VM's name for its first disk, and for example db/xvdb for another one.
	Name string
	// Socket is where the disk is served over NBD.
	Socket string
	// Size is in bytes.
	Size int64
	// Own is the device or file that the guest had before it was protected, and on which the copy is. Empty: Holdfast made the copy.
	Own string
}

// Attacher makes block devices of served disks, for the toolstack to give to a guest. On real hosts that is the kernel's NBD client. It may
// also implement Interposer and Describer. Guests with only emulated disks need no device: their QEMU is the client (package direct).
//
// Its methods are never called in the loop, and may block. Devices have to outlive the daemon, and to reconnect to the next one.
type Attacher interface {
	// Prepare gets the host ready for Attach, or returns why that would fail.
	Prepare() error
	// Attach returns the path of a device for the disk. If the guest is running, it keeps a device that an earlier daemon attached.
	Attach(d Disk, running bool) (device string, err error)
	// Detach removes the device. There need not be one.
	Detach(d Disk) error
	// Resize grows the device to d.Size while the guest uses it, and d.Own too if that is interposed. The guest's I/O must go on meanwhile.
	Resize(d Disk) error
	// Invalidate drops what the host has cached of the device. There need not be one.
	Invalidate(d Disk) error
}

// Interposer is an Attacher that can put the mirror between a running guest and its own device. Without one, a guest with disks can only
// be protected when it boots.
//
//	Attach, Backing ─► the copy opens on the backing device ─► Interpose ─► … ─► Detach, Restore
type Interposer interface {
	// Backing returns a second device with the data of d.Own, which stays where it is after Interpose.
	Backing(d Disk) (device string, err error)
	// HasBacking reports whether Backing was called and Restore was not, also by an earlier daemon.
	HasBacking(d Disk) bool
	// Interpose redirects d.Own to the device that Attach returned.
	Interpose(d Disk, device string) error
	// Bypassed reports whether d.Own does not lead to the mirror, as after LVM has changed the volume.
	Bypassed(d Disk) (bool, error)
	// Restore undoes Interpose and Backing.
	Restore(d Disk) error
}

// Describer is an Attacher that knows the properties of this host's devices. Without one, every disk has those of a file.
type Describer interface {
	// Describe returns what a guest is told about a disk on a device or file.
	Describe(path string) (hypervisor.DiskProperties, error)
}

// interposer returns the Attacher's Interposer, or one that refuses.
func (c *Config) interposer() Interposer {
	if i, ok := c.Attacher.(Interposer); ok {
		return i
	}
	return noInterposer{}
}

var errNoInterposer = errors.New("this host cannot mirror the disks of a running VM. Shut the VM down, and protect it with --boot")

type noInterposer struct{}

func (noInterposer) Backing(Disk) (string, error) { return "", errNoInterposer }
func (noInterposer) HasBacking(Disk) bool         { return false }
func (noInterposer) Interpose(Disk, string) error { return errNoInterposer }
func (noInterposer) Bypassed(Disk) (bool, error)  { return false, nil }
func (noInterposer) Restore(Disk) error           { return nil }
