package kernel

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"holdfast/xen/hypervisor"
)

// Describe returns what Xen's block backend tells a guest about a disk on this device or file. A file reaches the guest through a loop device or QEMU.
func Describe(path string) (hypervisor.DiskProperties, error) {
	info, err := os.Stat(path)
	if err != nil {
		return hypervisor.DiskProperties{}, err
	}
	if info.Mode()&fs.ModeDevice == 0 {
		return hypervisor.DiskProperties{SectorSize: sector, Discard: true}, nil
	}
	number, err := deviceNumber(path)
	if err != nil {
		return hypervisor.DiskProperties{}, err
	}
	p, err := describe("/sys/dev/block/" + number)
	if err != nil {
		return p, fmt.Errorf("read the properties of %s: %w", path, err)
	}
	return p, nil
}

// describe reads the queue attributes of a block device in sysfs. A partition has those of its disk.
func describe(device string) (p hypervisor.DiskProperties, err error) {
	if device, err = filepath.EvalSymlinks(device); err != nil {
		return p, err
	}
	if _, err := os.Stat(filepath.Join(device, "partition")); err == nil {
		device = filepath.Dir(device)
	}
	read := func(name string) string {
		text, failure := os.ReadFile(filepath.Join(device, "queue", name))
		err = errors.Join(err, failure)
		return strings.TrimSpace(string(text))
	}
	size, cache, discard := read("logical_block_size"), read("write_cache"), read("discard_max_bytes")
	if err != nil {
		return p, err
	}
	p.WriteThrough, p.Discard = cache == "write through", discard != "0"
	p.SectorSize, err = strconv.Atoi(size)
	return p, err
}
