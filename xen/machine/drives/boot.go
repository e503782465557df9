package drives

import (
	"fmt"
	"strings"

	"holdfast/xen/machine/hostprep"
	"holdfast/xen/machine/storage"
)

// CheckBootable fails while the system's mirror is being rebuilt, because GRUB reads from the new half as if it were complete.
func CheckBootable(s *hostprep.System) error {
	m := &machine{System: s}
	m.readArrays()
	for _, point := range []string{"/", "/boot"} {
		a := m.arrayAt(s.MountedAt(point))
		if a != nil && a.percent != nil && a.count(member.incomplete) > 0 {
			return fmt.Errorf("the system's mirror %s is being rebuilt, so the machine might not boot. Wait until that has ended", a.name)
		}
	}
	return s.Err()
}

// installBootLoader does for a new half of the system's mirror what the installer has done for the first ones.
func (j *job) installBootLoader(root *array, fresh storage.Device) error {
	if j.UEFI() {
		j.registerWithFirmware(fresh) // the loader itself comes with the rebuild of the EFI partition
		return nil
	}
	if err := j.Run.Do("grub-install", "--target=i386-pc", fresh.Path); err != nil {
		return err
	}
	// An upgrade of GRUB installs it on these disks, and fails if one is missing.
	var disks []string
	for _, b := range root.members {
		if b.inSync() && b.drive.Path != j.old.Path && b.drive.Path != fresh.Path {
			disks = append(disks, storage.StablePath(j.Root, b.drive.Path))
		}
	}
	disks = append(disks, storage.StablePath(j.Root, fresh.Path))
	_, err := j.Run("grub-pc grub-pc/install_devices multiselect "+strings.Join(disks, ", ")+"\n", "debconf-set-selections")
	return err
}

// registerWithFirmware may fail, because the partition also has the loader at the path for removable media.
func (j *job) registerWithFirmware(d storage.Device) {
	partition := fmt.Sprint(storage.EFIPartition)
	uuid, err := j.Run("", "sfdisk", "--part-uuid", d.Path, partition)
	entries, _ := j.Run("", "efibootmgr", "--verbose")
	if err == nil && strings.Contains(strings.ToLower(entries), strings.ToLower(strings.TrimSpace(uuid))) {
		return
	}
	err = j.Run.Do("efibootmgr", "--create", "--disk", d.Path, "--part", partition, "--label", "Holdfast", "--loader", `\EFI\debian\grubx64.efi`)
	if err != nil {
		j.say("The firmware has refused a boot entry, so add %s to its boot order: %v", d.Name, err)
	}
}
