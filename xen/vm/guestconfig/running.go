package guestconfig

import (
	"cmp"
	"fmt"
	"net"
	"slices"
	"strings"

	"holdfast/xen/disk/device"
	"holdfast/xen/hypervisor"
	"holdfast/xen/hypervisor/xlcfg"
	"holdfast/xen/network/vlan"
)

// HasExtraDevice reports whether the running guest has a disk, NIC or PCI device that its configuration lacks.
// CD drives do not count: they hold no data of the guest.
func (s *Spec) HasExtraDevice() bool {
	h := s.hardware()
	extraDisk := slices.ContainsFunc(h.Disks, func(a hypervisor.AttachedDisk) bool {
		return !a.CD && findDisk(s.Disks, a.Name) < 0 && findDisk(s.CDDrives, a.Name) < 0
	})
	return extraDisk || len(h.NICs) > len(s.NICs) || h.Passthrough
}

// checkRunning refuses a configuration that is not that of the running guest. A domain that the pool creates from it, as a
// twin or after a failover, would be a different machine.
func (s *Spec) checkRunning() error {
	if s.Running == nil {
		return nil
	}
	for i, mac := range s.Running.MACs {
		if _, err := net.ParseMAC(mac); err != nil { // Complete would put it into the configuration
			return fmt.Errorf("the hypervisor reports no valid MAC address for NIC %d of %s", i, s.Definition.Name)
		}
	}
	var err error
	if h := s.Running.Hardware; h != nil {
		err = s.compareHardware(h)
	} else {
		err = cmp.Or(s.compareIdentity(), s.compareMemory())
	}
	if err != nil {
		return fmt.Errorf("%s was not started with this configuration, or was changed since: %w. Specify the right file with --from, or correct it", s.Definition.Name, err)
	}
	return nil
}

// compare describes the difference between two values, or returns nil if they are equal.
func compare[T comparable](what string, configured, running T) error {
	if configured == running {
		return nil
	}
	text := func(v T) string { return cmp.Or(fmt.Sprint(v), "none") }
	return fmt.Errorf("%s is %s in the configuration, and %s in the running VM", what, text(configured), text(running))
}

// compareHardware returns the first difference, or nil.
func (s *Spec) compareHardware(h *hypervisor.Hardware) error {
	return cmp.Or(
		s.compareDrives(h.Disks),
		s.compareIdentity(),
		compare("the type", s.Type, h.Type),
		s.compareMemorySize(h.MaxMemoryMiB),
		compare("vcpus", s.VCPUs, h.VCPUs),
		compare("maxvcpus", cmp.Or(s.MaxVCPUs, h.MaxVCPUs), h.MaxVCPUs),
		compare("PCI passthrough", s.PCI, h.Passthrough),
		s.compareNICs(h.NICs),
		s.compareTargets(h.Disks),
	)
}

func (s *Spec) compareIdentity() error {
	if s.UUID != "" && !strings.EqualFold(s.UUID, s.Running.UUID) {
		return compare("uuid", s.UUID, s.Running.UUID)
	}
	if err := compare("the number of NICs (vif)", len(s.NICs), len(s.Running.MACs)); err != nil {
		return err
	}
	for i, nic := range s.nicsByID() {
		if nic.MAC != "" && !strings.EqualFold(nic.MAC, s.Running.MACs[i]) {
			return compare(fmt.Sprintf("the MAC address of NIC %d", nic.ID), nic.MAC, s.Running.MACs[i])
		}
	}
	return nil
}

// firmwareMiB is how much more than its configured memory a guest may hold, for its firmware and the toolstack's pages.
const firmwareMiB = 16

// compareMemory is for a hypervisor that only knows how much memory the guest holds now. Less may be due to its balloon.
func (s *Spec) compareMemory() error {
	holds := s.Running.Memory >> 20
	if holds <= s.MaxMemoryMiB+firmwareMiB {
		return nil
	}
	return s.compareMemorySize(holds)
}

func (s *Spec) compareMemorySize(runningMiB uint64) error {
	if s.MemoryMiB == 0 && s.MaxMemoryMiB != runningMiB {
		return fmt.Errorf("the configuration has no line memory = …, so the VM would boot with %d MiB, and it is running with %d MiB", s.MaxMemoryMiB, runningMiB)
	}
	return compare("the memory in MiB (maxmem, or else memory)", s.MaxMemoryMiB, runningMiB)
}

func driveKind(cd, readOnly bool) string {
	switch {
	case cd:
		return "a CD drive"
	case readOnly:
		return "a read-only disk"
	}
	return "a writable disk"
}

// compareDrives compares the disks and CD drives as the guest sees them.
func (s *Spec) compareDrives(attached []hypervisor.AttachedDisk) error {
	const missing = "missing"
	configured := func(name string) string {
		if i := findDisk(s.Disks, name); i >= 0 {
			return driveKind(false, s.Disks[i].ReadOnly)
		}
		if findDisk(s.CDDrives, name) >= 0 {
			return driveKind(true, true)
		}
		return missing
	}
	for _, a := range attached {
		if err := compare(a.Name, configured(a.Name), driveKind(a.CD, a.ReadOnly)); err != nil {
			return err
		}
	}
	for _, d := range slices.Concat(s.Disks, s.CDDrives) {
		if !slices.ContainsFunc(attached, func(a hypervisor.AttachedDisk) bool { return a.Name == d.Name }) {
			return compare(d.Name, configured(d.Name), missing)
		}
	}
	return nil
}

// compareTargets compares where the disks are stored. That only makes sense for a new guest: the pool gives its own guests other devices.
func (s *Spec) compareTargets(attached []hypervisor.AttachedDisk) error {
	for _, d := range s.Disks {
		for _, a := range attached {
			switch {
			case a.Name != d.Name || a.CD:
			case a.Format != d.Format:
				return compare("the format of "+a.Name, d.Format, a.Format)
			case a.Target != d.Target && !device.Same(a.Target, d.Target):
				return compare("the device of "+a.Name, d.Target, a.Target)
			}
		}
	}
	return nil
}

func (s *Spec) compareNICs(attached []hypervisor.AttachedNIC) error {
	if err := compare("the number of NICs (vif)", len(s.NICs), len(attached)); err != nil {
		return err
	}
	for i, nic := range s.nicsByID() {
		a, of := attached[i], fmt.Sprintf(" of NIC %d", nic.ID)
		err := compare("the devid"+of, nic.ID, a.ID)
		if a.Unsupported == "" && (nic.Bridge != "" || !a.DefaultBridge) {
			err = cmp.Or(err, compare("the bridge"+of, cmp.Or(nic.Bridge, "the host's default"), a.Bridge))
		}
		vlans, invalid := vlan.Parse(nic.VLAN)
		if invalid == nil && len(vlans) > 0 && nic.Bridge != xlcfg.Disconnected { // without any, Complete takes those of the port
			err = cmp.Or(err, compare("the VLAN"+of, vlans.String(), a.VLAN))
		}
		if err != nil {
			return err
		}
	}
	return nil
}
