//go:build linux

package helper

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/machine/drives"
	"holdfast/xen/member"
)

// bootedFile lists the files in /boot as they were when the machine booted.
const bootedFile = runFolder + "/booted"

// describeBoot finds out whether a kernel, Xen or an initrd, which has the microcode, was written since the boot.
//
// Only the first look after a boot relies on the clock. Later ones compare the files with what that has seen, so neither a step of
// the clock, nor a file from the time when it was ahead, hides or invents a change.
func (m machine) describeBoot(description *v1.Machine) error {
	var uptimeSeconds float64
	if _, err := fmt.Sscan(m.Read("/proc/uptime"), &uptimeSeconds); err != nil {
		return fmt.Errorf("read /proc/uptime: %w", err)
	}
	now := time.Now()
	boot := now.Add(-time.Duration(uptimeSeconds * float64(time.Second)))
	var present, old []string
	for _, path := range slices.Concat(m.glob("/boot/vmlinuz-*"), m.glob("/boot/initrd.img-*"), m.glob("/boot/xen-*")) {
		var info unix.Stat_t
		temporary := strings.HasSuffix(path, ".new") || strings.Contains(path, ".dpkg-")
		if temporary || unix.Stat(path, &info) != nil {
			continue
		}
		// dpkg sets the time of modification to that of the package's build.
		changed := time.Unix(info.Ctim.Unix())
		entry := fmt.Sprintln(path, info.Size, changed.UnixNano())
		present = append(present, entry)
		if changed.Before(boot) || changed.After(now) {
			old = append(old, entry)
		}
	}
	if !m.exists(bootedFile) {
		if err := member.ReplaceFile(m.path(bootedFile), []byte(strings.Join(old, "")), 0o600); err != nil {
			return err
		}
	}
	booted, err := os.ReadFile(m.path(bootedFile))
	if err != nil {
		return err
	}
	description.RebootNeeded = slices.ContainsFunc(present, func(entry string) bool { return !strings.Contains(string(booted), entry) })
	return nil
}

// checkLoaderDisks fails if a disk is gone on which the package grub-pc installs the boot loader. That package's script would fail
// too, but only after the VMs have left, and with the update half installed.
func (m machine) checkLoaderDisks() error {
	settings, _ := m.Run("", "debconf-show", "grub-pc") // without an answer, the script decides
	_, rest, _ := strings.Cut(settings, " grub-pc/install_devices:")
	disks, _, _ := strings.Cut(rest, "\n")
	for disk := range strings.FieldsSeq(disks) {
		if disk = strings.TrimSuffix(disk, ","); !m.exists(disk) {
			return fmt.Errorf("GRUB cannot be updated, because its disk %s is missing. Replace that half of the system's mirror first, "+
				"or choose the disks with dpkg-reconfigure grub-pc", disk)
		}
	}
	return nil
}

func (m machine) reboot() (string, error) {
	if m.isLocked(installationLock) { // the job may have outlived its caller
		return "", refuse("it is still installing packages, so it might not boot")
	}
	if err := drives.CheckBootable(m.System); err != nil {
		return "", refusal{err}
	}
	m.Do("systemctl", "--no-block", "reboot")
	return m.tense("It is rebooting.", "It would reboot."), m.Err()
}
