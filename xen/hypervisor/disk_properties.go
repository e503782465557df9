package hypervisor

// DiskProperties are what a guest was told about a disk and relies on. They are recorded when the guest is protected, and hold on every host from then
// on. The zero value means that they are unknown: an earlier release protected the guest.
type DiskProperties struct {
	// SectorSize is the logical sector size in bytes. Partition tables count in it.
	SectorSize int `json:"sectorSize"`
	// WriteThrough means that the disk has no volatile cache. The guest may never flush, so each write must be durable when it completes.
	WriteThrough bool `json:"writeThrough,omitempty"`
	// Discard means that the guest may discard (TRIM) sectors.
	Discard bool `json:"discard,omitempty"`
}

// Known reports whether the properties were recorded.
func (p DiskProperties) Known() bool { return p.SectorSize != 0 }

// EmulatedDisk is a writable disk that a device model emulates.
type EmulatedDisk struct {
	// Name is what the guest's configuration calls it, such as xvda.
	Name string
	// Process is the ID of the device model's process on this host.
	Process int
}

// DiskRedirector is the part of a Domain whose device model may reach its disks through the host's page cache.
type DiskRedirector interface {
	// RedirectDisks writes back what is cached, and makes the device model an NBD client. It calls serve for each disk that still needs
	// that, and gets the options of QEMU's block driver. It may be repeated.
	RedirectDisks(serve func(EmulatedDisk) (options string, err error)) error
}
