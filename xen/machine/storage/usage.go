package storage

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"holdfast/xen/machine/program"
)

// notDrive matches the devices that lsblk calls disks although they are memory, or are served by software.
var notDrive = regexp.MustCompile(`^(nbd|ram|zram|fd|zd|rbd|drbd|mtdblock|mmcblk\d+boot)\d`)

// PhysicalDrives returns the disks of a running machine. It reads none of them.
func PhysicalDrives(run program.Runner) ([]Device, error) {
	devices, err := ListDevices(run)
	return slices.DeleteFunc(devices, func(b Device) bool { return b.Type != "disk" || b.Size == 0 || notDrive.MatchString(b.Name) }), err
}

// Usage is what a running system does with block devices, apart from mounting them.
type Usage struct {
	root   string
	guests []string // the paths, in sysfs or /dev, of the devices that running guests have
	claims []claim
	err    error // why the claims are not known
}

// ReadUsage inspects the system whose root directory is given.
func ReadUsage(root string) *Usage {
	u := &Usage{root: root}
	// Xen does not open a guest's device exclusively, so nothing would stop the erasure of one that is in use.
	for _, file := range u.glob("sys/bus/xen-backend/devices/vbd-*/physical_device") {
		var major, minor int
		if _, err := fmt.Sscanf(u.read(file), "%x:%x", &major, &minor); err == nil {
			u.addGuestDevice(fmt.Sprintf("sys/dev/block/%d:%d", major, minor))
		}
	}
	for _, file := range u.glob("proc/[0-9]*/comm") {
		if strings.HasPrefix(u.read(file), "qemu") {
			for _, link := range u.glob(filepath.Dir(file) + "/fd/*") {
				u.addGuestDevice(link)
			}
		}
	}
	var table struct{ Claims []claim }
	text, err := os.ReadFile(filepath.Join(root, stateFolders[0], "claims.json"))
	if err == nil {
		err = json.Unmarshal(text, &table)
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		u.err = fmt.Errorf("claims.json cannot be read, so any disk may belong to a VM: %w", err)
	}
	u.claims = slices.DeleteFunc(table.Claims, func(c claim) bool { return c.State == "handed-back" })
	return u
}

func (u *Usage) addGuestDevice(link string) {
	target, _ := os.Readlink(filepath.Join(u.root, link)) // the guest may have ended
	if strings.HasPrefix(target, "/dev/") || strings.Contains(target, "/block/") {
		u.guests = append(u.guests, target)
	}
}

func (u *Usage) glob(pattern string) []string {
	names, _ := fs.Glob(os.DirFS(u.root), pattern) // the patterns are well formed
	return names
}

// read returns the words of a file, or "" if it cannot be read.
func (u *Usage) read(elements ...string) string {
	text, _ := os.ReadFile(filepath.Join(u.root, filepath.Join(elements...)))
	return strings.Join(strings.Fields(strings.ToValidUTF8(string(text), "?")), " ")
}

// Owner says which VM has a device, or one that is built on it. It returns "" if none does.
func (u *Usage) Owner(device Device) string {
	for _, b := range device.Tree() {
		if slices.ContainsFunc(u.guests, func(path string) bool { return strings.Contains(path+"/", "/"+b.Name+"/") }) {
			return "a running guest has it"
		}
		for _, c := range u.claims {
			if u.isClaimed(b, c) {
				return "it has a disk of the VM " + c.VM
			}
		}
	}
	return ""
}

// isClaimed goes by the identity where that lasts, because a new disk often gets the name of one that was removed.
func (u *Usage) isClaimed(b Device, c claim) bool {
	identity, _, _ := strings.Cut(c.Identity, " from sector ") // a partition
	kind, value, _ := strings.Cut(identity, " ")
	if kind != "serial" && kind != "uuid" {
		resolved, _ := filepath.EvalSymlinks(c.Path)
		return c.Path == b.Path || resolved == "/dev/"+b.Name
	}
	attributes := []string{"wwid", "device/wwid", "serial", "dm/uuid", "md/uuid"}
	return slices.ContainsFunc(attributes, func(name string) bool { return u.read("sys/block", b.Name, name) == value })
}

// obstacle says why a device must not be erased whatever the operator confirms, or returns "".
func (u *Usage) obstacle(b Device) string {
	if b.mounted() {
		return cmp.Or(u.Owner(b), "it is in use")
	}
	return u.Owner(b)
}

// Survey is like the function Survey, but also protects what the running system uses or has claimed.
func (u *Usage) Survey(run program.Runner, paths []string) ([]Disk, error) {
	if u.err != nil {
		return nil, u.err
	}
	drives, err := PhysicalDrives(run)
	if err != nil {
		return nil, err
	}
	devices, err := ListDevices(run, append([]string{"--"}, paths...)...)
	if err != nil {
		return nil, err
	}
	disks := surveyDisks(run, devices)
	protectRelated(disks, u.claims...)
	for i, b := range devices {
		d := &disks[i]
		d.Unavailable = cmp.Or(u.obstacle(b), d.Unavailable)
		if slices.ContainsFunc(d.Volumes, u.inFstab) {
			d.Unavailable = "/etc/fstab names a file system on it"
		}
		for _, other := range drives {
			if obstacle := u.obstacle(other); obstacle != "" && b.sameDrive(other) {
				d.Unavailable = fmt.Sprintf("it is another path to %s, and %s", other.Name, obstacle)
			}
		}
	}
	return disks, nil
}

// inFstab finds a file system that is only unmounted for now, and may have the files of VMs. Former halves of Holdfast's own mirrors
// have the UUIDs of their successors.
func (u *Usage) inFstab(v Volume) bool {
	if v.UUID == "" || v.Name == nameCopies || v.replaceable() {
		return false
	}
	text, _ := os.ReadFile(filepath.Join(u.root, "etc/fstab")) // a system need not have one
	return regexp.MustCompile(`(?m)^[^#\n]*` + regexp.QuoteMeta(v.UUID)).Match(text)
}

// Locate returns the paths of those drives that have a file system or a part of it, and the UUID of its array if it has one.
func Locate(run program.Runner, drives []Device, uuid string) (paths []string, array string) {
	volumes := map[string][]Volume{}
	for _, drive := range drives {
		for _, b := range drive.Tree() {
			v, _, _ := identifyVolume(run, b.Path) // what cannot be read is not there
			volumes[drive.Path] = append(volumes[drive.Path], v)
			if v.UUID == uuid && v.Array != "" {
				array = v.Array
			}
		}
	}
	for path, found := range volumes {
		if slices.ContainsFunc(found, func(v Volume) bool { return v.UUID == uuid || array != "" && v.Array == array }) {
			paths = append(paths, path)
		}
	}
	return sortedSet(paths), array
}
