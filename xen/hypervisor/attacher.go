package hypervisor

// ServedDisk is one of a guest's mirrored disks on this host.
type ServedDisk struct {
	// Name is unique on the host: the VM's name for its first disk, and for example db/xvdb for another one.
	Name string
	// Socket is where the disk is served over NBD.
	Socket string
	// Size is in bytes.
	Size int64
	// Own is the device or file that the guest had before it was protected, and on which the copy is. Empty: Holdfast made the copy.
	Own string
}

// Attacher makes block devices of served disks, for the toolstack to give to a guest. On real hosts that is the kernel's NBD client.
// Guests with only emulated disks need no device: their QEMU is the client (package direct).
//
//	the guest is to boot:  Attach ─► Create with that device ─► … ─► Detach
//	the guest is running:  Attach, Backing ─► the copy opens on the backing device ─► Interpose ─► … ─► Detach, Restore
//
// Only DeviceEvents is called in the loop; the other methods may block. Devices have to outlive the daemon, and to reconnect to the next one.
type Attacher interface {
	// Prepare gets the host ready for Attach, or returns why that would fail.
	Prepare() error
	// Attach returns the path of a device for the disk. If the guest is running, it keeps a device that an earlier daemon attached.
	Attach(d ServedDisk, running bool) (device string, err error)
	// Detach removes the device. There need not be one.
	Detach(d ServedDisk) error
	// Resize grows the device to d.Size while the guest uses it, and d.Own too if that is interposed. The guest's I/O must go on meanwhile.
	Resize(d ServedDisk) error
	// Invalidate drops what the host has cached of the device. There need not be one.
	Invalidate(d ServedDisk) error

	// Backing returns a second device with the data of d.Own, which stays where it is after Interpose.
	Backing(d ServedDisk) (device string, err error)
	// HasBacking reports whether Backing was called and Restore was not, also by an earlier daemon.
	HasBacking(d ServedDisk) bool
	// Interpose redirects d.Own to the device that Attach returned.
	Interpose(d ServedDisk, device string) error
	// Bypassed reports whether d.Own does not lead to the mirror, as after LVM has changed the volume.
	Bypassed(d ServedDisk) (bool, error)
	// Restore undoes Interpose and Backing.
	Restore(d ServedDisk) error
	// DeviceEvents returns a number that rises whenever one of the host's devices changes, or 0 if that is not known.
	DeviceEvents() uint64

	// Describe returns what a guest is told about a disk on a device or file.
	Describe(path string) (DiskProperties, error)
}
