package claim

import (
	"cmp"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strings"

	"golang.org/x/sys/unix"

	"holdfast/engine/planted"
)

// Finder tells devices apart. A device.Opener that models devices may implement it.
type Finder interface {
	// Identify returns the identity of what is at a path, or "" if it has none.
	Identify(path string) (identity string, err error)
	// Candidates returns the paths under which a device that was at path may be now.
	Candidates(path string) []string
}

// An identity begins with one of these if it is that of a file, or if it ends with the host's next boot at the latest.
const (
	filePrefix      = "file "
	transientPrefix = "transient "
)

// partitionInfix separates the identity of a disk from the start of one of its partitions.
const partitionInfix = " from sector "

// overlap reports whether two identities are those of one device, or of a disk and one of its partitions.
func overlap(a, b string) bool {
	if a == "" || b == "" {
		return false
	}
	return a == b || strings.HasPrefix(a, b+partitionInfix) || strings.HasPrefix(b, a+partitionInfix)
}

// IsFile reports whether an identity is that of a regular file.
func IsFile(identity string) bool { return strings.HasPrefix(identity, filePrefix) }

// Persistent returns an identity if it survives a reboot, and otherwise "".
func Persistent(identity string) string {
	if strings.HasPrefix(identity, transientPrefix) {
		return ""
	}
	return identity
}

// Identify returns the identity of what is at a path. A device that has none gets a transient one.
func (t *Table) Identify(path string) (string, error) {
	identity, err := t.finder.Identify(path)
	switch {
	case err != nil:
		return "", err
	case planted.On(planted.DaemonSkipsIdentityCheck):
		return path, nil
	}
	return cmp.Or(identity, transientPrefix+t.incarnation+" "+path), nil
}

// Locate returns where the device of a claim is now, and records a new name. If it is not found, path is where it was seen last.
// A file that Holdfast has created is not followed: whoever renames it takes it out of the copy.
func (t *Table) Locate(c Claim) (path string, found bool) {
	isAt := func(path string) bool {
		identity, err := t.Identify(path)
		return err == nil && identity == c.Identity
	}
	if isAt(c.Path) {
		return c.Path, true
	}
	if c.Created || c.Identity == "" {
		return c.Path, false
	}
	for _, candidate := range t.finder.Candidates(c.Path) {
		if isAt(candidate) {
			t.update(c.Key, func(stored *Claim) { stored.Path = candidate })
			return candidate, true
		}
	}
	return c.Path, false
}

// kernel is the Finder for the devices and files of a host, whose sysfs is mounted at a folder.
type kernel struct{ sysfs string }

var system = kernel{"/sys"}

// System returns the Finder for this host.
func System() Finder { return system }

func (k kernel) Identify(path string) (string, error) {
	var s unix.Statx_t
	if err := unix.Statx(unix.AT_FDCWD, path, 0, unix.STATX_TYPE|unix.STATX_INO|unix.STATX_BTIME, &s); err != nil {
		return "", &fs.PathError{Op: "stat", Path: path, Err: err}
	}
	if s.Mode&unix.S_IFMT == unix.S_IFBLK {
		return k.identifyDevice(fmt.Sprintf("%s/dev/block/%d:%d", k.sysfs, s.Rdev_major, s.Rdev_minor))
	}
	if s.Mask&unix.STATX_BTIME != 0 && s.Btime.Sec != 0 { // inode numbers are reused
		return fmt.Sprintf("%s%d born %d.%09d%s", filePrefix, s.Ino, s.Btime.Sec, s.Btime.Nsec, fileSystemOf(path)), nil
	}
	if handle, _, err := unix.NameToHandleAt(unix.AT_FDCWD, path, unix.AT_SYMLINK_FOLLOW); err == nil { // it has the inode's generation
		return fmt.Sprintf("%s%d handle %x", filePrefix, s.Ino, handle.Bytes()), nil
	}
	return fmt.Sprintf("%s%d on %d:%d", filePrefix, s.Ino, s.Dev_major, s.Dev_minor), nil
}

// fileSystemOf tells a file from the same one in a snapshot or a clone of its file system. It returns "" for kinds such as XFS, whose
// ID is a device number, which may change with each boot.
func fileSystemOf(path string) string {
	const zfsSuperMagic = 0x2fc12fc1
	var s unix.Statfs_t
	if unix.Statfs(path, &s) != nil {
		return ""
	}
	switch uint32(s.Type) {
	case unix.EXT4_SUPER_MAGIC, unix.BTRFS_SUPER_MAGIC, zfsSuperMagic:
		return fmt.Sprintf(" in %08x%08x", uint32(s.Fsid.Val[0]), uint32(s.Fsid.Val[1]))
	}
	return ""
}

// identifyDevice returns the identity of the block device with a folder in sysfs.
func (k kernel) identifyDevice(folder string) (string, error) {
	folder, err := filepath.EvalSymlinks(folder)
	if err != nil {
		return "", err
	}
	if attribute(folder, "partition") != "" {
		whole, err := k.identifyDevice(filepath.Dir(folder))
		return whole + partitionInfix + attribute(folder, "start"), err
	}
	if uuid := attribute(folder, "dm/uuid"); uuid != "" { // the kernel refuses duplicates
		return "uuid " + uuid, nil
	}
	if uuid := k.unique(folder, "md/uuid"); uuid != "" { // the halves of a split mirror share theirs
		return "uuid " + uuid, nil
	}
	if serial := k.unique(folder, "wwid", "device/wwid", "serial"); serial != "" { // USB bridges and emulated disks repeat theirs
		return "serial " + serial, nil
	}
	// The folder's inode is new whenever a device appears, and diskseq whenever its medium changes.
	var s unix.Stat_t
	if err := unix.Stat(folder, &s); err != nil {
		return "", &fs.PathError{Op: "stat", Path: folder, Err: err}
	}
	boot := attribute("/proc/sys/kernel/random", "boot_id")
	return fmt.Sprintf("%s%s %d %s", transientPrefix, boot, s.Ino, attribute(folder, "diskseq")), nil
}

// placeholder matches what devices report in place of a WWN or UUID of their own. The next disk that is plugged in may have it too.
var placeholder = regexp.MustCompile(`^((naa\.|eui\.|uuid\.)?[0-]+|naa\.50{14}[01])$`)

// unique is like attribute, but returns "" for a placeholder, or if another disk has the same text. The paths of an NVMe namespace
// are hidden, and do not count.
func (k kernel) unique(folder string, names ...string) string {
	text := attribute(folder, names...)
	if text == "" || placeholder.MatchString(text) {
		return ""
	}
	disks := 0
	for _, disk := range list(k.sysfs + "/block") {
		if attribute(disk, names...) == text && attribute(disk, "hidden") != "1" {
			disks++
		}
	}
	if disks != 1 {
		return ""
	}
	return text
}

// attribute returns the first of some files in a folder that has any text. Which ones exist depends on the kind of device.
func attribute(folder string, names ...string) string {
	for _, name := range names {
		text, _ := os.ReadFile(filepath.Join(folder, name))
		if words := strings.Fields(strings.ToValidUTF8(string(text), "?")); len(words) > 0 {
			return strings.Join(words, " ")
		}
	}
	return ""
}

// Candidates prefers a name of the kind that the operator chose, such as /dev/vg/db to /dev/dm-3.
func (k kernel) Candidates(path string) []string {
	paths := list(filepath.Dir(path))
	if target, err := filepath.EvalSymlinks(path); err == nil && target != path {
		path = target
		paths = append(paths, list(filepath.Dir(target))...)
	}
	if strings.HasPrefix(path, "/dev/") {
		paths = append(paths, list("/dev/mapper")...)
		paths = append(paths, list("/dev")...)
	}
	return paths
}

// list returns the paths of all that can be found in a folder.
func list(folder string) (paths []string) {
	entries, _ := os.ReadDir(folder)
	for _, e := range entries {
		paths = append(paths, filepath.Join(folder, e.Name()))
	}
	return paths
}
