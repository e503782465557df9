package dom0

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"

	"holdfast/xen/disk/device"
	"holdfast/xen/hypervisor"
)

// ProbeDisk implements hypervisor.SharedStorage.
func (*Dom0) ProbeDisk(path string) error {
	f, err := os.OpenFile(path, os.O_RDONLY|unix.O_DIRECT, 0)
	if err != nil {
		return err
	}
	defer f.Close()
	page, err := unix.Mmap(-1, 0, os.Getpagesize(), unix.PROT_READ|unix.PROT_WRITE, unix.MAP_PRIVATE|unix.MAP_ANON) // O_DIRECT needs alignment
	if err != nil {
		return err
	}
	if _, err = f.Read(page); errors.Is(err, io.EOF) {
		err = fmt.Errorf("%s is empty, or not connected", path)
	}
	return errors.Join(err, unix.Munmap(page))
}

// InvalidateDisk implements hypervisor.SharedStorage. Dirty pages are written first.
func (*Dom0) InvalidateDisk(path string) error {
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	defer f.Close()
	info, err := f.Stat()
	switch {
	case err != nil:
	case info.Mode()&fs.ModeDevice != 0:
		err = unix.IoctlSetInt(int(f.Fd()), unix.BLKFLSBUF, 0)
	default:
		err = errors.Join(f.Sync(), unix.Fadvise(int(f.Fd()), 0, 0, unix.FADV_DONTNEED))
	}
	if err != nil {
		return fmt.Errorf("drop the page cache of %s: %w", path, err)
	}
	return nil
}

// IdentifyDisk implements hypervisor.SharedStorage.
func (*Dom0) IdentifyDisk(path string) (id hypervisor.DiskIdentity, err error) {
	var s unix.Stat_t
	if err := unix.Stat(path, &s); err != nil {
		return id, &fs.PathError{Op: "stat", Path: path, Err: err}
	}
	number := func(device uint64) string { return fmt.Sprintf("%d:%d", unix.Major(device), unix.Minor(device)) }
	if s.Mode&unix.S_IFMT == unix.S_IFBLK {
		id = inspectDevice("/sys/dev/block/" + number(s.Rdev))
	} else {
		mounts, err := os.ReadFile("/proc/self/mountinfo")
		if err != nil {
			return id, err
		}
		id = identifyFile(path, string(mounts), cmp.Or(mountID(path), number(s.Dev)), s.Ino)
		// This asks the file server, as opening the file for writing would. Closing that file would wait for all of a guest's writes.
		denied := unix.Access(path, unix.W_OK)
		id.ReadOnly = errors.Is(denied, unix.EROFS) || errors.Is(denied, fs.ErrPermission)
	}
	id.Size, err = device.SizeOf(path)
	return id, err
}

// mountID returns the ID of the mount that has a file, or "" before Linux 5.8. The file's device number may be that of no mount: btrfs
// has one for each subvolume.
func mountID(path string) string {
	var s unix.Statx_t
	if err := unix.Statx(unix.AT_FDCWD, path, 0, unix.STATX_MNT_ID, &s); err != nil || s.Mask&unix.STATX_MNT_ID == 0 {
		return ""
	}
	return strconv.FormatUint(s.Mnt_id, 10)
}

// attribute reads a file in a device's folder in sysfs. Which ones exist depends on the kind of device, and the others are empty.
func attribute(folder, name string) string {
	text, _ := os.ReadFile(filepath.Join(folder, name))
	return strings.TrimSpace(string(text))
}

// inspectDevice is identifyDevice, and adds what this host does with the device. Opening it for writing would prove less, because the
// kernel allows that for most read-only devices, and would make udev scan it each time.
func inspectDevice(folder string) hypervisor.DiskIdentity {
	id := identifyDevice(folder)
	id.ReadOnly, id.Activated = attribute(folder, "ro") == "1", activeVolumeIn(folder)
	return id
}

// activeVolumeIn returns the name of an active logical volume on a device or on one of its partitions, or "".
func activeVolumeIn(folder string) string {
	direct, _ := filepath.Glob(filepath.Join(folder, "holders", "*")) // the patterns are valid
	partitions, _ := filepath.Glob(filepath.Join(folder, "*", "partition"))
	for _, holder := range direct {
		if strings.HasPrefix(attribute(holder, "dm/uuid"), "LVM-") {
			return attribute(holder, "dm/name")
		}
		if name := activeVolumeIn(holder); name != "" { // the partitions of a multipath device are holders
			return name
		}
	}
	for _, partition := range partitions {
		if name := activeVolumeIn(filepath.Dir(partition)); name != "" {
			return name
		}
	}
	return ""
}

// identifyDevice reads the identity of a block device from its folder in sysfs.
func identifyDevice(folder string) (id hypervisor.DiskIdentity) {
	folder, err := filepath.EvalSymlinks(folder)
	if err != nil {
		return id
	}
	read := func(name string) string { return attribute(folder, name) }
	switch uuid, wwid, export := read("dm/uuid"), cmp.Or(read("wwid"), read("device/wwid")), read("backend"); {
	case read("partition") != "":
		if id = identifyDevice(filepath.Dir(folder)); id.ID != "" {
			id.ID += " from sector " + read("start")
		}
	case strings.HasPrefix(uuid, "mpath-"): // it contains the WWID, and the paths below it come and go
		id.ID, id.Backing = uuid, uuid
	case uuid != "":
		id.ID, id.Backing, id.Movable = uuid, backingOf(folder), true
	case strings.HasPrefix(wwid, "naa.") || strings.HasPrefix(wwid, "eui.") || strings.HasPrefix(wwid, "uuid."):
		id.ID, id.Backing = wwid, wwid
	case wwid != "": // made of a model and a serial number, which emulated disks repeat
		id.ID = wwid
	case export != "": // the identifier that an NBD client was given
		id.ID, id.Backing = "nbd "+export, "nbd "+export
	}
	return id
}

// backingOf names the storage below a mapped device, or returns "" if some of it has no name.
func backingOf(folder string) string {
	below, _ := filepath.Glob(filepath.Join(folder, "slaves", "*")) // the pattern is valid
	var names []string
	for _, one := range below {
		name := identifyDevice(one).Backing
		if name == "" {
			return ""
		}
		names = append(names, name)
	}
	slices.Sort(names)
	return strings.Join(slices.Compact(names), ", ")
}

// localFileSystems can be mounted by only one host at a time.
var localFileSystems = []string{"btrfs", "ext2", "ext3", "ext4", "f2fs", "overlay", "ramfs", "rootfs", "tmpfs", "vfat", "xfs", "zfs"}

// identifyFile returns the identity of a file from the text of mountinfo, which proc(5) describes. where is the ID of its mount, or
// the number of its device.
func identifyFile(path, mounts, where string, inode uint64) (id hypervisor.DiskIdentity) {
	for line := range strings.Lines(mounts) {
		head, tail, _ := strings.Cut(line, " - ")
		mount, system := strings.Fields(head), strings.Fields(tail)
		if len(mount) < 3 || len(system) < 2 || mount[0] != where && mount[2] != where {
			continue
		}
		if id.Local = slices.Contains(localFileSystems, system[0]); strings.HasPrefix(system[0], "nfs") {
			id.ID, id.Backing = "nfs "+path, fmt.Sprintf("inode %d of %s", inode, system[1])
		}
		break
	}
	return id
}
