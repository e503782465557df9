package filesystem

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"

	"golang.org/x/sys/unix"
)

const blockDevices = "/sys/class/block"

// Device is a block device at one moment. All but the Path is empty for a file system without one.
type Device struct {
	Path    string `json:"path"`
	Name    string `json:"name"` // in sysfs
	Sectors string `json:"sectors"`
	// Instance is another one whenever a device appears, even under its old name.
	Instance string `json:"instance"`
	Array    string `json:"array,omitempty"` // the UUID of a software RAID
	LVM      bool   `json:"lvm,omitempty"`
}

func deviceAt(path string) (d Device) {
	var node unix.Stat_t
	if unix.Stat(path, &node) == nil && node.Mode&unix.S_IFMT == unix.S_IFBLK {
		number := uint64(node.Rdev)
		if target, err := os.Readlink(fmt.Sprintf("/sys/dev/block/%d:%d", unix.Major(number), unix.Minor(number))); err == nil {
			d = deviceNamed(filepath.Base(target))
		}
	}
	d.Path = path
	return d
}

func deviceNamed(name string) Device {
	d := Device{Path: "/dev/" + strings.ReplaceAll(name, "!", "/"), Name: name}
	d.Sectors, d.Array, d.LVM = d.attribute("size"), d.attribute("md/uuid"), strings.HasPrefix(d.attribute("dm/uuid"), "LVM-")
	if mapped := d.attribute("dm/name"); mapped != "" {
		d.Path = "/dev/mapper/" + mapped // as the mount table has it
	}
	var folder unix.Stat_t
	if unix.Stat(filepath.Join(blockDevices, name), &folder) == nil && d.Sectors != "0" {
		boot, _ := os.ReadFile("/proc/sys/kernel/random/boot_id")
		d.Instance = fmt.Sprintf("%s %d %s", bytes.TrimSpace(boot), folder.Ino, d.attribute("diskseq"))
	}
	return d
}

// attribute returns "" for one that this kind of device does not have.
func (d Device) attribute(name string) string {
	text, _ := os.ReadFile(filepath.Join(blockDevices, d.Name, name))
	return strings.TrimSpace(string(text))
}

// Gone reports whether the device has vanished, whatever has its name by now.
func (d Device) Gone() bool { return d.Name != "" && deviceNamed(d.Name).Instance != d.Instance }

// Writes returns the kernel's count of the writes that the device has completed, or "".
func (d Device) Writes() string {
	const field = 4 // see block/stat in the kernel's documentation
	if counts := strings.Fields(d.attribute("stat")); len(counts) > field {
		return counts[field]
	}
	return ""
}

func (d Device) uuid() (string, error) {
	uuid, err := run("blkid", "--probe", "--match-tag", "UUID", "--output", "value", d.Path)
	if err == nil && uuid == "" {
		err = errors.New("it has no UUID")
	}
	return uuid, err
}

// mayHaveHostData excludes the parts of other devices, and the disks that are served to guests, who choose their own UUIDs.
func (d Device) mayHaveHostData() bool {
	holders, _ := os.ReadDir(filepath.Join(blockDevices, d.Name, "holders"))
	mapped := d.attribute("dm/name")
	served := strings.HasPrefix(d.Name, "nbd") || strings.HasPrefix(mapped, "holdfast") && strings.Contains(mapped, ":")
	return len(holders) == 0 && !served
}

// reassemble connects a software RAID or a logical volume to disks that have returned. It outlives them, but keeps pointing at the
// devices that have gone. Both programs go by UUIDs, and fail until the disks are back.
func (d Device) reassemble() {
	switch {
	case d.Array != "":
		if now := deviceNamed(d.Name); now.Array == d.Array {
			_, _ = run("mdadm", "--stop", now.Path)
		}
		// The first half of a mirror to return may be the one that is out of date.
		_, _ = run("mdadm", "--assemble", "--scan", "--no-degraded", "--uuid", d.Array)
	case d.LVM && !d.Gone():
		_, _ = run("lvchange", "--refresh", d.Path)
	}
}

func run(program string, args ...string) (string, error) {
	output, err := exec.Command(program, args...).CombinedOutput()
	text := strings.Join(strings.Fields(string(output)), " ")
	if err != nil {
		return "", fmt.Errorf("%s: %w: %s", program, err, text)
	}
	return text, nil
}
