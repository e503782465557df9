package doctor

import (
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"strings"

	"holdfast/xen/core/node"
	"holdfast/xen/disk/staging"
)

// storage is where a member keeps what must survive a power cut.
type storage struct {
	Stores []store `json:"stores,omitempty"`
	Error  string  `json:"error,omitempty"`
}

// The uses of a store.
const (
	useState  = "state"  // the state directory
	useCopies = "copies" // the directory for copies
	useDisk   = "disk"   // a guest's original device or file
)

// store is a directory, file or device.
type store struct {
	Use  string `json:"use"`
	Path string `json:"path"`

	Mount      string  `json:"mount,omitempty"` // empty for a device
	FileSystem string  `json:"fileSystem,omitempty"`
	NoBarrier  bool    `json:"noBarrier,omitempty"` // the file system is mounted so that it sends no flushes
	Drives     []drive `json:"drives,omitempty"`
	DriveError string  `json:"driveError,omitempty"`

	// These are only for directories.
	Free       int64  `json:"free,omitempty"`
	Total      int64  `json:"total,omitempty"`
	Holes      int64  `json:"holes,omitempty"` // how much its sparse files can still take
	SpaceError string `json:"spaceError,omitempty"`
}

// drive is a block device at the bottom of partitions, LVM and md.
type drive struct {
	Name string `json:"name"`
	// Volatile means that the drive reports a write cache which a power cut would lose.
	Volatile bool `json:"volatile,omitempty"`
	// WriteThrough is the device nearest to the drive, or the drive itself, that the kernel takes for write-through. The kernel
	// drops flushes there. It is empty if they reach the drive.
	WriteThrough string `json:"writeThrough,omitempty"`
}

// place is a store that is yet to be read.
type place struct {
	use, path string
	// below is where a guest's device has its data while it is redirected to the mirror; see package kernel.
	below string
}

// places returns this member's.
func (c *Checker) places(n *node.Snapshot) []place {
	list := []place{{use: useState, path: c.cfg.State}}
	if c.cfg.Copies != "" {
		list = append(list, place{use: useCopies, path: c.cfg.Copies})
	}
	for _, vm := range n.VMs() {
		definition, _ := n.Definition(vm.VM)
		if definition.Disks == nil || !vm.Homes.Has(n.Self()) {
			continue
		}
		for i, disk := range definition.Disks.All() {
			below := "/dev/mapper/holdfast:" + definition.Name
			if i > 0 {
				below = "/dev/mapper/holdfast." + disk.Name + ":" + definition.Name
			}
			if device := disk.Devices[n.Self()]; device != "" {
				list = append(list, place{use: useDisk, path: device, below: below})
			}
		}
	}
	return list
}

func readStorage(system System, places []place) (s storage) {
	mounts := readMounts(system)
	for _, p := range places {
		s.Stores = append(s.Stores, readStore(system, mounts, p))
	}
	return s
}

func readStore(system System, mounts []mount, p place) store {
	s := store{Use: p.use, Path: p.path}
	resolved, device, err := p.locate(system)
	if err != nil {
		s.DriveError, s.SpaceError = reason(err), reason(err)
		return s
	}
	if p.use != useDisk {
		if s.Free, s.Total, err = system.Space(resolved); err != nil {
			s.SpaceError = reason(err)
		}
	}
	if p.use == useCopies {
		s.Holes = holesBelow(system, p.path) + holesBelow(system, string(staging.In(p.path)))
	}
	if device == "" {
		m := mountOf(mounts, resolved)
		s.Mount, s.FileSystem, s.NoBarrier, device = m.point, m.fileSystem, m.noBarrier(), m.device
		if _, source, err := system.Locate(m.source); err == nil && source != "" { // btrfs has a device number of its own
			device = source
		}
	}
	if s.Drives, err = readDrives(system, device); err != nil {
		s.DriveError = reason(err)
	}
	return s
}

// locate is System.Locate for the place's data.
func (p place) locate(system System) (resolved, device string, err error) {
	if resolved, device, err = system.Locate(p.below); err == nil && device != "" {
		return resolved, device, nil
	}
	for dir := p.path; ; dir = filepath.Dir(dir) {
		resolved, device, err = system.Locate(dir)
		if p.use != useCopies || !errors.Is(err, fs.ErrNotExist) || dir == filepath.Dir(dir) { // it is made with the first copy
			return resolved, device, err
		}
	}
}

// holesBelow adds up the holes of the files in each VM's directory.
func holesBelow(system System, dir string) (bytes int64) {
	dir = strings.TrimPrefix(filepath.Clean(dir), "/")
	for _, vm := range entries(system, dir) {
		for _, file := range entries(system, dir+"/"+vm) {
			if info, err := system.Lstat(dir + "/" + vm + "/" + file); err == nil && info.Mode().IsRegular() {
				bytes += holeBytes(info)
			}
		}
	}
	return bytes
}

// mount is a line of mountinfo: see proc(5).
type mount struct{ device, point, fileSystem, source, options string }

var mountEscapes = strings.NewReplacer(`\040`, " ", `\011`, "\t", `\012`, "\n", `\134`, `\`)

func readMounts(system System) (mounts []mount) {
	for line := range strings.Lines(attribute(system, "proc/self/mountinfo")) {
		before, after, _ := strings.Cut(line, " - ")
		if a, b := strings.Fields(before), strings.Fields(after); len(a) >= 5 && len(b) >= 3 {
			mounts = append(mounts, mount{
				device: a[2], point: mountEscapes.Replace(a[4]), fileSystem: b[0], source: mountEscapes.Replace(b[1]), options: b[2],
			})
		}
	}
	return mounts
}

// mountOf returns the mount that has a path. Of two at the same point, the later one hides the earlier one.
func mountOf(mounts []mount, path string) (found mount) {
	for _, m := range mounts {
		if strings.HasPrefix(path+"/", strings.TrimSuffix(m.point, "/")+"/") && len(m.point) >= len(found.point) {
			found = m
		}
	}
	return found
}

func (m mount) noBarrier() bool {
	options := strings.Split(m.options, ",")
	return slices.Contains(options, "nobarrier") || slices.Contains(options, "barrier=0")
}

const blockClass = "sys/class/block/"

// readDrives returns the drives below the block device with a number.
func readDrives(system System, device string) ([]drive, error) {
	link, err := system.ReadLink("sys/dev/block/" + device)
	if err != nil {
		return nil, errors.New("it is not on a block device of this machine")
	}
	names := []string{filepath.Base(link)}
	for _, id := range entries(system, "sys/fs/btrfs") { // its mounts show only one of its devices
		if all := entries(system, "sys/fs/btrfs/"+id+"/devices"); slices.Contains(all, names[0]) {
			names = all
		}
	}
	return drivesBelowAll(system, names, "")
}

func drivesBelowAll(system System, names []string, writeThrough string) (drives []drive, err error) {
	for _, name := range names {
		below, err := drivesBelow(system, name, writeThrough)
		if err != nil {
			return nil, err
		}
		drives = append(drives, below...)
	}
	return drives, nil
}

// drivesBelow takes the write-through device that was passed last on the way down, if there was one.
func drivesBelow(system System, name, writeThrough string) ([]drive, error) {
	if attribute(system, blockClass+name+"/partition") != "" { // it uses the queue of its drive, in whose directory it is
		link, err := system.ReadLink(blockClass + name)
		if err != nil {
			return nil, err
		}
		name = filepath.Base(filepath.Dir(link))
	}
	mode := attribute(system, blockClass+name+"/queue/write_cache")
	switch {
	case mode == "":
		return nil, fmt.Errorf("the kernel does not show the cache mode of %s", name)
	case strings.HasPrefix(name, "nbd"):
		return nil, fmt.Errorf("the drives behind %s cannot be seen", name)
	case mode != "write back":
		writeThrough = name
	}
	if lower := entries(system, blockClass+name+"/slaves"); len(lower) > 0 {
		return drivesBelowAll(system, lower, writeThrough)
	}
	return []drive{{Name: name, Volatile: hasVolatileCache(system, name, mode), WriteThrough: writeThrough}}, nil
}

// hasVolatileCache asks the driver where it can. queue/write_cache is only the kernel's view: a write to that file stops the flushes,
// and leaves the drive's cache on (Linux's Documentation/ABI/stable/sysfs-block).
func hasVolatileCache(system System, name, mode string) bool {
	dir := blockClass + name
	reported := attribute(system, dir+"/cache_type") // virtio
	for _, address := range entries(system, dir+"/device/scsi_disk") {
		reported = attribute(system, dir+"/device/scsi_disk/"+address+"/cache_type")
	}
	if reported != "" {
		return strings.HasPrefix(reported, "write back")
	}
	// The NVMe driver offers FUA exactly if the drive has a volatile cache, and queue/fua cannot be overridden. Elsewhere, FUA says
	// nothing about safety: the kernel emulates it with a flush.
	return mode == "write back" || strings.HasPrefix(name, "nvme") && attribute(system, dir+"/queue/fua") == "1"
}
