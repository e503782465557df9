package daemon

import (
	"cmp"
	"path/filepath"

	"holdfast/xen/disk/device"
	"holdfast/xen/hypervisor"
)

// Disks say how this host keeps the disks of VMs.
type Disks struct {
	// Folder has the copies that this host creates, and the metadata of those on devices. Empty: disks in Config.State.
	Folder string
	// Sockets is the folder with the NBD sockets on which the disks are served: NAME.disk for a guest's first disk, and NAME.disk-xvdb
	// for another one. Empty: Config.Run, or else Config.State.
	Sockets string
	// Devices opens the files and devices of copies; nil: the kernel's.
	Devices device.Opener
	// Way attaches served disks to guests; nil: guests find the sockets by themselves.
	Way DiskWay
}

// defaultDisks gives a host the folders that it was not given. Without them it could not mirror its guests' disks.
func (c *Config) defaultDisks() {
	if c.Hypervisor != nil {
		c.Disks.Folder = cmp.Or(c.Disks.Folder, filepath.Join(c.State, "disks"))
		c.Disks.Sockets = cmp.Or(c.Disks.Sockets, c.Run, c.State)
	}
}

// DiskWay attaches a served disk to a guest. Package kernel does that on real hosts. A guest whose disks are all emulated does without
// it: see package direct.
//
//	the guest is to boot:  Attach ─► Create with that device ─► … ─► Detach
//	the guest is running:  Attach, Below ─► the copy opens what is below ─► StepIn ─► … ─► Detach, StepOut
type DiskWay interface {
	// Prepare gets the host ready for Attach, or returns why that would fail.
	Prepare() error
	// Attach makes a block device of the disk that is served on a socket, and Detach removes it. The name is the guest's, and for any
	// disk but the first it ends with a slash and the disk's own. A running guest keeps the device that it has.
	Attach(name, socket string, size int64, running bool) (device string, err error)
	Detach(name string) error
	// Grow enlarges such a device while the guest uses it, and the guest's own device too. The guest's I/O must go on meanwhile.
	Grow(name, own string, size int64) error
	// Refresh drops what the host has cached of such a device.
	Refresh(name string) error
	// Below returns a second device with the data of the guest's own device. StepIn redirects the guest's device to another one, and
	// StepOut undoes both.
	Below(name, device string) (data string, err error)
	StepIn(device, to string, size int64) error
	StepOut(name, device string) error
	// Bypassed reports whether the guest's device bypasses the mirror again, as it does after LVM has changed the volume.
	Bypassed(device string) (bool, error)
	// Stepped reports whether Below was called and StepOut was not.
	Stepped(name string) bool
}

// DiskDescriber is a DiskWay that knows the properties of this host's devices. Without one, every disk has those of a file.
type DiskDescriber interface {
	// Describe returns what a guest is told about a disk that is on a device or file.
	Describe(path string) (hypervisor.DiskProperties, error)
}
