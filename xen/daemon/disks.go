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
	// Attacher attaches served disks to guests; nil: guests find the sockets by themselves.
	Attacher hypervisor.Attacher
}

// defaultDisks gives a host the folders that it was not given. Without them it could not mirror its guests' disks.
func (c *Config) defaultDisks() {
	if c.Hypervisor != nil {
		c.Disks.Folder = cmp.Or(c.Disks.Folder, filepath.Join(c.State, "disks"))
		c.Disks.Sockets = cmp.Or(c.Disks.Sockets, c.Run, c.State)
	}
}
