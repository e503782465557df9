package guestconfig

import (
	"errors"
	"fmt"
	"strings"

	"holdfast/engine/model"
	"holdfast/xen/network/vlan"
)

// Check returns why the guest cannot be protected at a level, or nil. All requirements on the guest itself are here.
func (s *Spec) Check(level model.Level) error {
	err := s.CheckAgain(level)
	if err == nil && level == model.LevelFT {
		err = s.CheckViridian()
	}
	return err
}

// checkDevices refuses a NIC or disk that cannot follow the guest to another host.
func (s *Spec) checkDevices() error {
	name := s.Definition.Name
	for _, nic := range s.NICs {
		if nic.Unsupported != "" {
			return fmt.Errorf("NIC %d of %s %s", nic.ID, name, nic.Unsupported)
		}
		if _, err := vlan.Parse(nic.VLAN); err != nil {
			return fmt.Errorf("NIC %d of %s: %w", nic.ID, name, err)
		}
	}
	for _, nic := range s.hardware().NICs {
		if nic.Unsupported != "" {
			return fmt.Errorf("NIC %d of %s %s", nic.ID, name, nic.Unsupported)
		}
	}
	for _, d := range s.hardware().Disks {
		if d.DriverDomain && !d.CD {
			return fmt.Errorf("%s gets its disk %s from a driver domain, and Holdfast mirrors only disks that dom0 serves. Remove its backend and restart the VM", name, d.Name)
		}
	}
	return nil
}

// checkType refuses a PV guest.
func (s *Spec) checkType() error {
	paravirtual := s.Type == TypePV
	if s.Running != nil {
		paravirtual = s.Running.Paravirtual
	}
	if paravirtual {
		return fmt.Errorf("%s is a PV guest: its page tables hold machine addresses, so it cannot resume on another host. Use level ha, or restart it with type = \"pvh\"", s.Definition.Name)
	}
	return nil
}

// checkDeviceModel refuses a device model whose state cannot be part of a checkpoint.
func (s *Spec) checkDeviceModel() error {
	var what, setting string
	switch {
	case s.StubDomain || s.hardware().StubDomain:
		what, setting = "runs in a stub domain", "device_model_stubdomain_override"
	case s.TraditionalQEMU:
		what, setting = "is qemu-xen-traditional", "device_model_version"
	default:
		return nil
	}
	return fmt.Errorf("%s has a device model that %s, and Holdfast cannot checkpoint that. Use level ha, or restart it without %s", s.Definition.Name, what, setting)
}

// checkMemory refuses a guest that may get more memory than it boots with. Xen populates its pages on demand, and reading them all
// for a copy could exhaust that reserve and crash the guest. A balloon below the configured memory is no obstacle.
func (s *Spec) checkMemory() error {
	if s.MemoryGrows {
		return fmt.Errorf("%s can grow its memory (memory = %d, maxmem = %d), which checkpoints do not support. Set both to the same value and restart it; xl mem-set can still lower it afterwards",
			s.Definition.Name, s.MemoryMiB, s.MaxMemoryMiB)
	}
	return nil
}

// Check returns why the disk's configuration keeps the pool from mirroring it, or nil. It does not open the disk.
func (d Disk) Check() error {
	switch {
	case d.Name == "" || strings.Trim(strings.ToLower(d.Name), "abcdefghijklmnopqrstuvwxyz0123456789") != "":
		return errors.New("its configuration must name the virtual device, as in vdev=xvda")
	case d.Unavailable != nil:
		return d.Unavailable
	case d.Format != "raw":
		return fmt.Errorf("it has the format %s, and Holdfast mirrors only raw disks. Convert it with qemu-img convert", d.Format)
	}
	return nil
}
