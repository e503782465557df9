package guestconfig

import (
	"cmp"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"holdfast/xen/hypervisor"
	"holdfast/xen/hypervisor/xlcfg"
)

// Edit is a set of changes to a configuration. A zero field changes nothing.
type Edit struct {
	// A maximum that is not given follows its value if it was equal to that, or would be below it.
	MemoryMiB, MaxMemoryMiB uint64
	VCPUs, MaxVCPUs         uint64

	RemoveNICs  []string // by number or MAC address
	AddNICs     []string // in the toolstack's syntax
	SetNICs     []NICChange
	RemoveDisks []string // by name
	AddDisks    []Disk   // only Name and Target count
	Disc        *string  // the image for the first CD drive; empty: none
	ClockOffset *int64   // replaces the Clock
	Boot        string   // BootDisk or BootDisc
	GrantFrames uint64   // see Spec.NeededGrantFrames
}

// MayAddQueues reports whether it sets the vCPUs, or adds a disk or a NIC. Each of those has a queue for each vCPU.
func (e Edit) MayAddQueues() bool {
	addsNIC := len(e.AddNICs) > 0 || slices.ContainsFunc(e.SetNICs, func(c NICChange) bool { return c.NIC == "" })
	return e.VCPUs != 0 || e.MaxVCPUs != 0 || len(e.AddDisks) > 0 || addsNIC
}

// NICChange connects a NIC to another network, or adds one. A nil field changes nothing.
type NICChange struct {
	NIC    string  // its number or MAC address; empty: a new one
	Bridge *string // empty: the host's default
	VLAN   *uint32 // 0: none
}

// OnlyDiscDiffers reports whether a definition has the configuration that an Edit of nothing but the disc makes of another one's.
func OnlyDiscDiffers(t Toolstack, before, after hypervisor.Definition) bool {
	spec, err := t.Parse(after)
	if err != nil || len(spec.CDDrives) == 0 {
		return false
	}
	edited, err := t.Edit(before.Config, Edit{Disc: &spec.CDDrives[0].Target})
	return err == nil && edited == after.Config
}

// The limits of Xen on x86.
const (
	maxVCPUs     = 128
	maxPVVCPUs   = 8192
	maxMemoryMiB = 16 << 20
)

// CheckSize returns why a guest could not boot with its memory and vCPUs, or nil. before is what the guest has now, or nil for a new one.
func (s *Spec) CheckSize(before *Spec) error {
	// A guest that gets by with less memory than a new one needs may keep that.
	lacksNoMore := before != nil && s.MemoryMiB >= before.MemoryMiB && s.leastMemoryMiB() <= before.leastMemoryMiB()
	tooSmall := s.MemoryMiB < s.leastMemoryMiB() && !lacksNoMore
	most := uint64(maxVCPUs)
	if s.Type == TypePV {
		most = maxPVVCPUs
	}
	switch {
	case tooSmall && s.UEFI:
		return fmt.Errorf("a VM with UEFI needs at least %d MiB of memory", MinUEFIMemoryMiB)
	case tooSmall:
		return fmt.Errorf("an HVM guest needs at least %d MiB of memory", minMemoryMiB)
	case s.MaxMemoryMiB > maxMemoryMiB || s.MemoryMiB > maxMemoryMiB:
		return fmt.Errorf("a VM can have at most %d TiB of memory", maxMemoryMiB>>20)
	case s.MemoryMiB > s.MaxMemoryMiB:
		return fmt.Errorf("memory (%d MiB) cannot be larger than maxmem (%d MiB)", s.MemoryMiB, s.MaxMemoryMiB)
	case max(s.VCPUs, s.MaxVCPUs) > most:
		return fmt.Errorf("a VM of type %s can have at most %d vCPUs", s.Type, most)
	case s.MaxVCPUs != 0 && s.VCPUs > s.MaxVCPUs:
		return fmt.Errorf("vcpus (%d) cannot be larger than maxvcpus (%d)", s.VCPUs, s.MaxVCPUs)
	}
	return nil
}

// leastMemoryMiB returns what the guest's firmware needs. Only an HVM guest has one.
func (s *Spec) leastMemoryMiB() uint64 {
	switch {
	case s.Type != TypeHVM:
		return 0
	case s.UEFI:
		return MinUEFIMemoryMiB
	}
	return minMemoryMiB
}

// DiskNames returns the names of the mirrored disks, in their order.
func (s *Spec) DiskNames() (names []string) {
	for _, d := range s.Disks {
		names = append(names, d.Name)
	}
	return names
}

var driveName = regexp.MustCompile(`^(?:xvd|hd|sd)([a-z]{1,3}[0-9]{0,2})$`)

// CheckNewDisk returns why a disk that was added to the configuration cannot have its name, or nil. A guest with Xen's drivers sees
// hdb as xvdb, so these two are the same.
func (s *Spec) CheckNewDisk(name string) error {
	letters := func(name string) string { return driveName.ReplaceAllString(name, "$1") }
	if !driveName.MatchString(name) {
		return fmt.Errorf("%q is not the name of a disk. Use one such as xvdb", name)
	}
	same := slices.DeleteFunc(slices.Concat(s.Disks, s.CDDrives), func(d Disk) bool { return letters(d.Name) != letters(name) })
	if len(same) > 1 {
		return fmt.Errorf("%s already has a drive %s. Choose another name", s.Definition.Name, same[0].Name)
	}
	return nil
}

// FreeDiskName returns the first name from xvdb on that is neither that of one of some drives, nor that of the disk of which one is a partition.
func FreeDiskName(drives []Disk) (string, error) {
	taken := map[string]bool{}
	for _, d := range drives {
		taken[strings.TrimRight(driveName.ReplaceAllString(d.Name, "$1"), "0123456789")] = true
	}
	for letter := 'b'; letter <= 'z'; letter++ {
		if !taken[string(letter)] {
			return "xvd" + string(letter), nil
		}
	}
	return "", errors.New("the names of all disks up to xvdz are taken")
}

// Changes describes for people how one configuration of a guest differs from another. It names only the values of memory, vCPUs, NICs
// and disks, because others may be secret.
func Changes(t Toolstack, before, after *Spec) (changes []string) {
	keys, _ := t.Diff(before.Definition.Config, after.Definition.Config)         // both were parsed
	if !slices.Contains(keys, "vif") && !slices.Equal(before.NICs, after.NICs) { // Diff overlooks a VLAN that was removed
		keys = append(keys, "vif")
	}
	for _, key := range keys {
		var details []string
		switch key {
		case "memory":
			details = changedNumber(key, before.MemoryMiB, after.MemoryMiB, " MiB")
		case "maxmem":
			details = changedNumber(key, before.MaxMemoryMiB, after.MaxMemoryMiB, " MiB")
		case "vcpus":
			details = changedNumber(key, before.VCPUs, after.VCPUs, "")
		case "maxvcpus":
			details = changedNumber(key, before.MaxVCPUs, after.MaxVCPUs, "")
		case "boot":
			if after.Boot != "" && after.Boot != before.Boot {
				details = []string{"boot from the " + after.Boot + " first"}
			}
		case "vif":
			details = changedNICs(before.NICs, after.NICs)
		case "disk":
			details = addedAndRemoved(before.DiskNames(), after.DiskNames(), "disk ")
		}
		if details == nil {
			details = []string{"change " + key}
		}
		changes = append(changes, details...)
	}
	return changes
}

func changedNumber(key string, before, after uint64, unit string) []string {
	if before == after {
		return nil
	}
	return []string{fmt.Sprintf("%s from %d to %d%s", key, before, after, unit)}
}

func addedAndRemoved(before, after []string, what string) (changes []string) {
	for _, one := range before {
		if !slices.Contains(after, one) {
			changes = append(changes, "remove "+what+one)
		}
	}
	for _, one := range after {
		if !slices.Contains(before, one) {
			changes = append(changes, "add "+what+one)
		}
	}
	return changes
}

func changedNICs(before, after []NIC) (changes []string) {
	for _, old := range before {
		switch at := slices.IndexFunc(after, old.sameDevice); {
		case at < 0:
			changes = append(changes, fmt.Sprintf("remove NIC %d (%s on %s)", old.ID, old.MAC, old.describeNetwork()))
		case old.describeNetwork() != after[at].describeNetwork():
			changes = append(changes, fmt.Sprintf("put NIC %d on %s instead of %s", old.ID, after[at].describeNetwork(), old.describeNetwork()))
		}
	}
	for _, nic := range after {
		if !slices.ContainsFunc(before, nic.sameDevice) {
			changes = append(changes, fmt.Sprintf("add NIC %d (%s on %s)", nic.ID, nic.MAC, nic.describeNetwork()))
		}
	}
	return changes
}

func (n NIC) sameDevice(other NIC) bool { return n.ID == other.ID && n.MAC == other.MAC }

func (n NIC) describeNetwork() string {
	if n.Bridge == xlcfg.Disconnected {
		return "no network"
	}
	return strings.TrimSuffix(cmp.Or(n.Bridge, "the default bridge")+" in VLAN "+n.VLAN, " in VLAN ")
}
