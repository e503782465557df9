// Package drives describes the disks and RAID arrays of a running machine, and takes unused disks into use.
//
//	lsblk, sysfs ──► machine ──► job ──► its steps
//	                 reads only           write
//
// Package storage decides what may be erased (R11), and knows the partitions. All state is on the disks and in the kernel: a job
// consists of the steps that are still missing, so it can be repeated after an interruption.
package drives

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/machine/hostprep"
	"holdfast/xen/machine/storage"
)

// The uses of disks and arrays. The first two are also jobs.
const (
	useSystem = "system"
	useCopies = "copies"
	useOther  = "other"
)

// machine is the storage of the running system at one moment.
type machine struct {
	*hostprep.System
	drives []storage.Device
	arrays []*array
	usage  *storage.Usage
	mounts map[string]string // the use of the system's and the copies' devices, by path
}

// inspect reads from no disk, so a dead one does not hold it up.
func inspect(s *hostprep.System) (*machine, error) {
	drives, err := storage.PhysicalDrives(s.Run)
	if err != nil {
		return nil, err
	}
	m := &machine{System: s, drives: drives, usage: storage.ReadUsage(s.Root), mounts: map[string]string{}}
	m.mounts[s.MountedAt(s.CopiesFolder())] = useCopies
	for _, point := range []string{"/", "/boot", "/boot/efi"} {
		m.mounts[s.MountedAt(point)] = useSystem
	}
	m.readArrays()
	return m, s.Err()
}

// attribute returns the text of a file below /sys/block, or "" if the device does not have it.
func (m *machine) attribute(elements ...string) string {
	text, _ := os.ReadFile(m.sysfs(elements...))
	return strings.TrimSpace(string(text))
}

func (m *machine) sysfs(elements ...string) string {
	return filepath.Join(m.Root, "sys/block", filepath.Join(elements...))
}

// number returns the first word of an attribute, or 0.
func (m *machine) number(elements ...string) int64 {
	word, _, _ := strings.Cut(m.attribute(elements...), " ")
	n, _ := strconv.ParseInt(word, 10, 64)
	return n
}

// locate returns a device, and a drive on which it is. Both are zero if no drive has it.
func (m *machine) locate(path string) (drive, device storage.Device) {
	for _, drive := range m.drives {
		for _, device := range drive.Tree() {
			if device.Path == path {
				return drive, device
			}
		}
	}
	return drive, device
}

// resolve returns the drive with a name, a path or a serial number.
func (m *machine) resolve(name string) (storage.Device, error) {
	path, _ := filepath.EvalSymlinks(name) // empty unless it is a path
	var found []storage.Device
	for _, d := range m.drives {
		if name == d.Name || path == d.Path || name != "" && name == d.Disk().Serial {
			found = append(found, d)
		}
	}
	switch len(found) {
	case 0:
		return storage.Device{}, fmt.Errorf("there is no disk %q", name)
	case 1:
		return found[0], nil
	}
	return storage.Device{}, fmt.Errorf("%q matches both %s and %s", name, found[0].Name, found[1].Name)
}

// uses returns what a device and those that are built on it are used for, with the system first.
func (m *machine) uses(device storage.Device) []string {
	used := map[string]bool{useOther: m.usage.Owner(device) != ""}
	for _, b := range device.Tree() {
		if use, known := m.mounts[b.Path]; known {
			used[use] = true
		} else if b.Mountpoint != "" {
			used[useOther] = true
		}
	}
	return slices.DeleteFunc([]string{useSystem, useCopies, useOther}, func(use string) bool { return !used[use] })
}

// Describe fills in the disks and the arrays of a machine.
func Describe(s *hostprep.System, into *v1.Machine) error {
	m, err := inspect(s)
	if err != nil {
		return err
	}
	into.Disks, into.Arrays = nil, nil
	for i, health := range m.checkHealth() {
		d := m.drives[i].Disk()
		into.Disks = append(into.Disks, &v1.PhysicalDisk{
			Name: d.Name(), Model: strings.ToValidUTF8(d.Model, "?"), Serial: strings.ToValidUTF8(d.Serial, "?"), Bytes: uint64(d.Bytes),
			Uses: m.uses(m.drives[i]), Health: health.verdict, Finding: health.finding,
		})
	}
	for _, a := range m.arrays {
		if !a.running {
			continue // such as what udev has begun to assemble from a second-hand disk
		}
		described := &v1.RAIDArray{Name: a.name, Level: a.level, Degraded: a.degraded, RebuiltPercent: a.percent, Use: m.mounts[a.path()]}
		if _, device := m.locate(a.path()); device.Path != "" && len(m.uses(device)) > 0 {
			described.Use = m.uses(device)[0]
		}
		for _, member := range a.members {
			if member.inSync() {
				described.Disks = append(described.Disks, member.drive.Name)
			}
		}
		into.Arrays = append(into.Arrays, described)
	}
	return nil
}
