package storage

import (
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"

	"holdfast/xen/machine/program"
)

// Layout is the result of a plan. A volume that the plan does not have is the zero value.
type Layout struct {
	SystemDisks       []string
	Root, EFI, Copies Volume
}

// Apply erases, partitions and formats the disks. None of them boots afterwards. If it is interrupted, the same choice is valid again.
func (p *Plan) Apply(run program.Runner, uefi bool) (Layout, error) {
	var layout Layout
	// Each step is done on all disks before the next, so that half of a mirror never boots a system that is partly erased.
	for _, step := range []func(program.Runner, target) error{release, disableBoot, wipe, p.writeTable} {
		for _, t := range p.targets {
			if err := step(run, t); err != nil {
				return layout, err
			}
			settle(run)
		}
	}
	for _, t := range p.targets {
		if t.system {
			layout.SystemDisks = append(layout.SystemDisks, t.Path)
		}
	}
	var err error
	if layout.Copies, err = p.makeCopies(run, func(Volume) error { return nil }); err != nil {
		return layout, err
	}
	if uefi {
		if layout.EFI, err = format(run, nameEFI, p.partitions(EFIPartition), "vfat", "-F", "32"); err != nil {
			return layout, err
		}
	}
	layout.Root, err = format(run, nameSystem, p.partitions(SystemPartition), "ext4", "-q", "-F", "-L", nameSystem)
	return layout, err
}

// ApplyCopies is Apply for a plan without system disks, on a running machine. It calls record before the new file system counts as
// one that is kept, so that after an interruption it is either recorded or can be erased again.
func (p *Plan) ApplyCopies(run program.Runner, record func(Volume) error) error {
	for _, t := range p.targets {
		if err := t.erase(run, ""); err != nil {
			return err
		}
	}
	_, err := p.makeCopies(run, record)
	return err
}

// erase gives a disk of a running machine new partitions. udev assembles old arrays whenever it sees their signatures, so these go
// before anything is written that makes it read the partitions again.
func (t target) erase(run program.Runner, systemSize string) error {
	for _, step := range []func(program.Runner, target) error{release, wipe, release} {
		if err := step(run, t); err != nil {
			return err
		}
		settle(run)
	}
	defer settle(run)
	return t.writeTable(run, systemSize)
}

// settle waits for udev, which removes and adds a disk's partitions after each write to the disk.
func settle(run program.Runner) {
	if _, err := os.Stat("/run/udev/control"); err == nil {
		_ = run.Do("udevadm", "settle") // an unrelated device can make it time out; a missing partition fails the next step
	}
}

// release stops the arrays and logical volumes on a disk, and fails if anything still uses it.
func release(run program.Runner, t target) error {
	devices, err := ListDevices(run, "--all", t.Path) // an incomplete array has no size
	if err != nil {
		return err
	}
	if err := stopAll(run, devices, map[string]bool{}); err != nil {
		return err
	}
	file, err := os.OpenFile(t.Path, os.O_RDONLY|os.O_EXCL, 0)
	if err != nil {
		return err
	}
	return file.Close()
}

func stopAll(run program.Runner, devices []Device, stopped map[string]bool) error {
	for _, b := range devices {
		if stopped[b.Path] {
			continue
		}
		stopped[b.Path] = true
		err := stopAll(run, b.Children, stopped)
		switch {
		case err != nil:
		case strings.HasPrefix(b.Path, "/dev/mapper/"):
			err = run.Do("dmsetup", "remove", "--retry", b.Path)
		case strings.HasPrefix(b.Path, "/dev/md") && b.Type != "part":
			err = run.Do("mdadm", "--stop", b.Path)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// bootNextDevice is "int 0x18" and an endless loop. It makes a BIOS try the next device, where zeros would make it hang.
const bootNextDevice = "\xcd\x18\xeb\xfe"

func writeBootCode(path string) error {
	file, err := os.OpenFile(path, os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	code := make([]byte, 440) // the partition table follows
	copy(code, bootNextDevice)
	_, err = file.Write(code)
	return errors.Join(err, file.Sync(), file.Close())
}

func disableBoot(run program.Runner, t target) error {
	for _, v := range t.erased() {
		if v.Number > 0 && (v.Name == nameEFI || v.Type == "vfat") {
			if err := run.Do("wipefs", "--all", "--force", v.Path); err != nil {
				return err
			}
		}
	}
	return writeBootCode(t.Path)
}

// wipe removes the signatures. The whole disk comes last, because its partitions go with its table.
func wipe(run program.Runner, t target) error {
	for _, v := range slices.Backward(t.erased()) {
		if err := run.Do("wipefs", "--all", "--force", v.Path); err != nil {
			return err
		}
	}
	return nil
}

func (p *Plan) writeTable(run program.Runner, t target) error {
	if t.keepTable {
		return nil
	}
	return t.writeTable(run, p.systemSize())
}

func (t target) writeTable(run program.Runner, systemSize string) error {
	if _, err := run(t.table(systemSize), "sfdisk", "--quiet", "--lock", "--no-reread", "--wipe=always", "--wipe-partitions=always", t.Path); err != nil {
		return err
	}
	if err := writeBootCode(t.Path); err != nil {
		return err
	}
	settle(run)
	// sfdisk succeeds even if the kernel keeps the old table. Without a range, partx misses a partition that follows unused numbers.
	return run.Do("partx", "--update", "--nr", fmt.Sprint("1:", CopiesPartition), t.Path)
}

// table returns the script for sfdisk.
func (t target) table(systemSize string) string {
	const biosBootType = "21686148-6449-6E6F-744E-656564454649"
	script := "label: gpt\n"
	add := func(number int, name, fields string) {
		script += fmt.Sprintf("%s: name=%s, %s\n", t.Partition(number), name, fields)
	}
	if t.system {
		add(biosPartition, nameBIOS, "size=1MiB, type="+biosBootType)
		add(EFIPartition, nameEFI, "size=512MiB, type=uefi")
		add(SystemPartition, nameSystem, "size="+systemSize+", type=linux")
	}
	if t.copies {
		add(CopiesPartition, nameNew, "type=linux")
	}
	return script
}

// systemSize returns the size of the system partition for sfdisk. It leaves room for copies if a system disk has or gets them.
func (p *Plan) systemSize() string {
	size, shared := int64(maxSystemBytes), false
	for _, t := range p.targets {
		if t.system {
			size = min(size, t.Bytes/4)
			shared = shared || t.copies || t.keepTable
		}
	}
	if !shared {
		return "+"
	}
	return fmt.Sprintf("%dMiB", max(size, minSystemBytes-gib)/mib)
}

func (p *Plan) makeCopies(run program.Runner, record func(Volume) error) (Volume, error) {
	if len(p.kept) > 0 {
		return p.kept[0], nil
	}
	v, err := format(run, nameCopies, p.partitions(CopiesPartition), "xfs", "-q", "-f", "-m", "reflink=1")
	if err != nil || v.Path == "" {
		return v, err
	}
	v.Folder = "/"
	if err := record(v); err != nil {
		return v, err
	}
	for _, t := range p.targets {
		if !t.copies {
			continue
		}
		if err := nameAsCopies(run, t.Path); err != nil {
			return v, err
		}
	}
	return v, nil
}

func nameAsCopies(run program.Runner, disk string) error {
	defer settle(run)
	return run.Do("sfdisk", "--lock", "--no-reread", "--no-tell-kernel", "--part-label", disk, fmt.Sprint(CopiesPartition), nameCopies)
}

// format makes a file system on one partition, or on an array of several. It does nothing without any.
func format(run program.Runner, name string, partitions []string, fileSystem string, options ...string) (v Volume, err error) {
	if len(partitions) == 0 {
		return v, nil
	}
	v = Volume{Path: partitions[0], Type: fileSystem}
	if len(partitions) > 1 {
		if v.Path, v.Array, err = makeMirror(run, name, partitions); err != nil {
			return v, err
		}
	}
	if err := run.Do("mkfs."+fileSystem, append(options, v.Path)...); err != nil {
		return v, err
	}
	settle(run)
	v.UUID, err = uuidOf(run, v.Path)
	return v, err
}

func makeMirror(run program.Runner, name string, partitions []string) (path, uuid string, err error) {
	// The suffix tells it from an array on disks that are kept.
	path = "/dev/md/" + name + "-" + strings.ToLower(rand.Text()[:4])
	// With the home host "any", an initramfs assembles the array without knowing it. No file system reads what it has not written,
	// so the first resync is not needed.
	args := []string{"--create", path, "--run", fmt.Sprint("--raid-devices=", len(partitions)), "--homehost=any", "--assume-clean"}
	if name == nameCopies {
		args = append(args, "--level=10", "--layout=n2") // on two disks it is laid out as RAID 1, but it can be reshaped onto more
	} else {
		args = append(args, "--level=1")
	}
	if name == nameEFI {
		args = append(args, "--metadata=1.0", "--bitmap=none") // at the end, so that the firmware sees a plain file system
	} else {
		args = append(args, "--metadata=1.2", "--bitmap=internal")
	}
	if err := run.Do("mdadm", append(args, partitions...)...); err != nil {
		return "", "", err
	}
	settle(run)
	uuid, err = uuidOf(run, partitions[0])
	return path, uuid, err
}

func uuidOf(run program.Runner, path string) (string, error) {
	tags, err := probe(run, path, 0)
	if err == nil && tags["UUID"] == "" {
		err = fmt.Errorf("%s does not have what was just written to it. Check the disk", path)
	}
	return tags["UUID"], err
}
