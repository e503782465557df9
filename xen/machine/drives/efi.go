package drives

import (
	"errors"
	"fmt"
	"os"

	"holdfast/xen/machine/hostprep"
)

const (
	efiFolder = "/boot/efi"
	// efiRepairTimeout is enough for the partition at md's lowest speed, which is 1 MB a second.
	efiRepairTimeout = "15m"
)

// CheckEFIRepairable fails while RepairEFI would have to wait for another array. md works on one array of a disk at a time, and that
// of the copies takes hours.
func CheckEFIRepairable(s *hostprep.System) error {
	_, err := findIdleEFIMirror(s)
	return err
}

// findIdleEFIMirror returns the array of the EFI partition, or nil if that is not mirrored.
func findIdleEFIMirror(s *hostprep.System) (*array, error) {
	m := &machine{System: s}
	m.readArrays()
	mirror := m.arrayAt(s.MountedAt(efiFolder))
	if mirror == nil || s.Err() != nil {
		return nil, s.Err()
	}
	for _, a := range m.arrays {
		if a.running && a.action != "" && a.action != "idle" {
			return nil, fmt.Errorf("GRUB cannot be updated while the array %s is busy (%s). Wait until /proc/mdstat shows that this has ended", a.name, a.action)
		}
	}
	return mirror, nil
}

// RepairEFI makes the halves of a mirrored EFI partition equal, and checks its file system. The firmware writes to one half, unknown
// to md, which reads from either. Writing to the partition without this could corrupt both.
func RepairEFI(s *hostprep.System) (err error) {
	mirror, err := findIdleEFIMirror(s)
	if mirror == nil {
		return err
	}
	// The kernel may have cached blocks of the half that is overwritten.
	if err := s.Run.Do("umount", efiFolder); err != nil {
		return fmt.Errorf("the EFI partition cannot be checked before GRUB is updated: %w", err)
	}
	defer func() { err = errors.Join(err, s.Run.Do("mount", efiFolder)) }()
	if mirror.count(member.inSync) > 1 {
		if err := makeHalvesEqual(&machine{System: s}, mirror); err != nil {
			return fmt.Errorf("the mirror %s of the EFI partition cannot be repaired: %w", mirror.name, err)
		}
	}
	// fsck.fat exits with 1 also if it has corrected everything, so a second run decides.
	_ = s.Run.Do("fsck.fat", "-a", mirror.path())
	if err := s.Run.Do("fsck.fat", "-n", mirror.path()); err != nil {
		return fmt.Errorf("the EFI partition is damaged, so GRUB is not updated. Unmount %s, and run fsck.fat %s: %w", efiFolder, mirror.path(), err)
	}
	return nil
}

// makeHalvesEqual has md copy the first half over the blocks in which another one differs.
func makeHalvesEqual(m *machine, mirror *array) error {
	if err := os.WriteFile(m.sysfs(mirror.name, "md/sync_action"), []byte("repair"), 0o644); err != nil {
		return err
	}
	// mdadm also fails if the repair has already ended, so the array's state decides.
	_ = m.Run.Do("timeout", "--kill-after=3s", efiRepairTimeout, "mdadm", "--wait", mirror.path())
	if m.attribute(mirror.name, "md/sync_action") != "idle" {
		return errors.New("the repair has not ended. Repeat the update when /proc/mdstat no longer shows it")
	}
	return nil
}

// MountEFI mounts the EFI partition if an interrupted RepairEFI has left it unmounted. GRUB's package would skip it without an error.
func MountEFI(s *hostprep.System) error {
	if s.MountedAt(efiFolder) != "" || !s.InFstab(efiFolder) {
		return s.Err()
	}
	if err := s.Run.Do("mount", efiFolder); err != nil {
		return fmt.Errorf("GRUB cannot be updated without the EFI partition: %w", err)
	}
	return nil
}
