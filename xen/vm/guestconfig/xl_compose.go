package guestconfig

import (
	"cmp"
	"errors"
	"fmt"
	"regexp"
	"slices"

	"holdfast/xen/hypervisor/xlcfg"
)

// Template describes a new guest.
type Template struct {
	Name             string
	OS, Controller   string // as in xlcfg.Machine
	Firmware         string // BIOS or UEFI; empty means BIOS
	ZoneOffset       int64  // seconds that the pool's time zone is ahead of UTC
	MemoryMiB, VCPUs uint64
	Disks            []Disk    // with Name and Target; see DiskName
	Disc             string    // the image in its CD drive; empty: there is none
	Bridges          []string  // one for each NIC; an empty one is the host's default
	VLANs            []uint32  // one for each NIC, of which 0 is none; empty: no NIC has one
	Exported         *Exported // nil: its operating system is yet to be installed
}

// Exported is what a guest brings from another hypervisor. It is not trusted.
type Exported struct {
	UUID        string   // empty: it gets a new one
	MACs        []string // one for each NIC; likewise
	ClockOffset *int64   // seconds that its clock is ahead of UTC; nil: as for a new guest
}

var (
	exportedUUID = regexp.MustCompile(`^([0-9a-fA-F]{8}(-[0-9a-fA-F]{4}){3}-[0-9a-fA-F]{12})?$`)
	exportedMAC  = regexp.MustCompile(`^([0-9a-f]{2}(:[0-9a-f]{2}){5})?$`)
	exportedDisk = regexp.MustCompile(`^xvd[a-z]{1,2}$`)
)

func (e *Exported) check(disks []Disk) error {
	switch {
	case e == nil:
	case !exportedUUID.MatchString(e.UUID):
		return fmt.Errorf("%.40q is not a UUID", e.UUID)
	case slices.ContainsFunc(e.MACs, func(mac string) bool { return !exportedMAC.MatchString(mac) }):
		return errors.New("a NIC of the export has no valid MAC address")
	case slices.ContainsFunc(disks, func(d Disk) bool { return !exportedDisk.MatchString(d.Name) }):
		return errors.New("a disk of the export has no valid name")
	}
	return nil
}

// The values of Template.Firmware.
const (
	BIOS = "bios"
	UEFI = "uefi"
)

func (t *Template) machine() xlcfg.Machine {
	m := xlcfg.Machine{OS: t.OS, Controller: t.Controller, UEFI: t.Firmware == UEFI}
	if m.IsWindows() { // it keeps local time in its clock
		m.ClockOffset = t.ZoneOffset
	}
	if t.Exported != nil && t.Exported.ClockOffset != nil {
		m.ClockOffset = *t.Exported.ClockOffset
	}
	return m
}

// IsWindows reports whether a value of Template.OS stands for a version of Windows.
func IsWindows(os string) bool { return xlcfg.Machine{OS: os}.IsWindows() }

// RulesOutFT reports whether the timers that a value of Template.OS selects cannot be checkpointed.
func RulesOutFT(os string) bool { return os == xlcfg.Windows2025 }

// DiskName returns the name of a new guest's nth disk, counted from 0. The CD drive has the fourth place.
func DiskName(n int) string {
	if n >= 3 {
		n++
	}
	return fmt.Sprintf("xvd%c", 'a'+n)
}

const (
	// minMemoryMiB leaves room for the firmware and the video memory.
	minMemoryMiB = 64
	// MinUEFIMemoryMiB does so for OVMF, and the boot loader that it has to hold.
	MinUEFIMemoryMiB = 256
	// maxVLAN is the highest ID of IEEE 802.1Q.
	maxVLAN = 4094
)

var (
	bridgeName = regexp.MustCompile(`^[\w.:-]*$`)
	// discPath excludes the comma, because libxl puts a path among QEMU's options without escaping it.
	discPath = regexp.MustCompile(`^/[^,"'\\[:cntrl:]]*\.(?i:iso)$`)
)

// CheckDiscPath returns why a path cannot be that of a disc, or nil. It does not look at the file.
func CheckDiscPath(path string) error {
	if !discPath.MatchString(path) {
		return fmt.Errorf("%q is not valid for a disc. Use an absolute path that ends in .iso, without commas, quotes or backslashes", path)
	}
	return nil
}

func (t *Template) check() error {
	if err := cmp.Or(checkNewName(t.Name), t.machine().Check(), t.Exported.check(t.Disks)); err != nil {
		return err
	}
	most := len(t.machine().EmulatedDisks(true))
	bad := slices.IndexFunc(t.Bridges, func(bridge string) bool { return !bridgeName.MatchString(bridge) })
	switch {
	case !slices.Contains([]string{"", BIOS, UEFI}, t.Firmware):
		return fmt.Errorf("there is no firmware %q. Use bios or uefi", t.Firmware)
	case len(t.Disks) == 0 || len(t.Disks) > most && t.Exported == nil: // an installed system may have PV drivers
		return errors.New("a new VM has from 1 to 3 disks, or up to 5 with the controller ahci. " +
			"Add more with holdfast config once it has Xen's PV drivers")
	case bad >= 0:
		return fmt.Errorf("%q is not the name of a bridge", t.Bridges[bad])
	case len(t.VLANs) > 0 && len(t.VLANs) != len(t.Bridges):
		return fmt.Errorf("specify one VLAN for each NIC, or 0 for none. The VM has a NIC for each bridge in its list, which makes %d", len(t.Bridges))
	case len(t.VLANs) > 0 && slices.Max(t.VLANs) > maxVLAN:
		return fmt.Errorf("a VLAN has a number from 1 to %d", maxVLAN)
	case t.Disc != "":
		if err := CheckDiscPath(t.Disc); err != nil {
			return err
		}
	}
	guest := Spec{Type: TypeHVM, UEFI: t.Firmware == UEFI, MemoryMiB: t.MemoryMiB, MaxMemoryMiB: t.MemoryMiB, VCPUs: t.VCPUs}
	return guest.CheckSize(nil)
}

func (xl) Compose(t Template) (string, error) {
	if err := t.check(); err != nil {
		return "", err
	}
	var vifs, disks []string
	for i, bridge := range t.Bridges {
		vif := "model=e1000"
		if t.Exported != nil && t.Exported.MACs[i] != "" {
			vif += ",mac=" + t.Exported.MACs[i]
		}
		if bridge != "" {
			vif += ",bridge=" + bridge
		}
		if len(t.VLANs) > 0 && t.VLANs[i] != 0 {
			vif += fmt.Sprintf(",vlan=%d", t.VLANs[i])
		}
		vifs = append(vifs, vif)
	}
	for _, d := range t.Disks {
		disks = append(disks, xlcfg.Disk{Device: d.Name}.On(d.Target))
	}
	if !slices.ContainsFunc(t.Disks, func(d Disk) bool { return d.Name == "xvdd" }) { // an exported disk may have the drive's place
		disks = append(disks, xlcfg.Disk{Device: xlcfg.CDDrive, CD: true, ReadOnly: true}.On(t.Disc))
	}
	identity := "name = " + xlcfg.Quote(t.Name) + "\n"
	if t.Exported != nil && t.Exported.UUID != "" {
		identity += "uuid = " + xlcfg.Quote(t.Exported.UUID) + "\n"
	}
	return identity + fmt.Sprintf("memory = %d\nvcpus = %d\ntype = \"hvm\"\n", t.MemoryMiB, t.VCPUs) +
		t.machine().String() + xlcfg.LeanE1000().String() + "\n" + xlList("vif", vifs) + xlList("disk", disks), nil
}
