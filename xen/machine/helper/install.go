//go:build linux

package helper

import (
	"errors"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/machine/drives"
)

// download changes nothing but apt's lists and its cache, unless old kernels have to make room.
func (m machine) download(image string) (*v1.HelperResponse, error) {
	if m.DryRun && image == "" {
		return answer("It would download the updates from its apt sources.", nil)
	}
	if !m.DryRun {
		// The reboot would be refused too, but only after the VMs have left.
		if err := drives.CheckBootable(m.System); err != nil {
			return nil, refusal{err}
		}
	}
	source := apt{machine: m}
	if image == "" {
		_ = source.makeRoom(plan{}, nil) // for the lists; the verdict comes when the packages are known
		if err := m.fetchLists(); err != nil {
			return nil, refusal{err}
		}
	} else {
		k, err := m.openKit(image)
		if err != nil {
			return nil, refusal{err}
		}
		defer k.close()
		if m.DryRun {
			return answer(fmt.Sprintf("The kit has Holdfast %s.", k.version), nil)
		}
		if err := k.verify(); err != nil {
			return nil, refusal{err}
		}
		if source, err = k.source(); err != nil {
			return nil, refusal{err}
		}
	}
	changes, _, err := source.fetch()
	if err != nil {
		return nil, refusal{err}
	}
	return &v1.HelperResponse{Changes: changes, Text: fmt.Sprintf("Packages to change: %d.", changes)}, nil
}

// efiLoaderPackage matches those whose scripts write to the EFI partition.
var efiLoaderPackage = regexp.MustCompile(`^(grub-efi|shim)`)

// fetch checks that an upgrade is safe, and puts its packages into apt's cache. It returns how many packages that would change,
// and whether one of them writes to the EFI partition.
func (a apt) fetch() (changes uint32, writesEFI bool, err error) {
	p, err := a.simulate()
	if err != nil {
		return 0, false, fmt.Errorf("apt cannot plan the update: %w", err)
	}
	if i := slices.IndexFunc(p.removals, vitalPackage.MatchString); i >= 0 {
		return 0, false, fmt.Errorf("the update would remove the package %s", p.removals[i])
	}
	known, err := a.knownPackages()
	if err != nil {
		return 0, false, err
	}
	changed := slices.Clone(p.removals)
	for _, update := range p.updates {
		changed = append(changed, update.Name)
	}
	for name, entry := range known {
		if entry.unfinished && !slices.Contains(changed, name) {
			changed = append(changed, name)
		}
	}
	interrupted := len(a.glob("/var/lib/dpkg/updates/[0-9]*")) > 0
	if len(changed) == 0 && !interrupted {
		return 0, false, nil
	}
	if slices.Contains(changed, "grub-pc") {
		if err := a.checkLoaderDisks(); err != nil {
			return 0, false, err
		}
	}
	if writesEFI = slices.ContainsFunc(changed, efiLoaderPackage.MatchString); writesEFI {
		if err := drives.CheckEFIRepairable(a.System); err != nil {
			return 0, false, err
		}
	}
	if err := a.makeRoom(p, known); err != nil {
		return 0, false, err
	}
	// When it takes the lock, apt refuses to work until dpkg has replayed its journal.
	if _, err := a.upgrade("--download-only", "-o", fmt.Sprint("Debug::NoLocking=", interrupted)); err != nil {
		return 0, false, fmt.Errorf("the packages cannot be fetched: %w", err)
	}
	return uint32(max(len(changed), 1)), writesEFI, nil
}

// installationLock keeps a reboot from interrupting dpkg. It may interrupt the other holders of packagesLock.
const installationLock = "installation"

func (m machine) install(image string) (*v1.HelperResponse, error) {
	if m.DryRun {
		return answer("It would install the updates, and remove old kernels.", nil)
	}
	lock, err := m.lock(installationLock, unix.LOCK_EX)
	if err != nil {
		return nil, refusal{err}
	}
	defer lock.Close()
	source := apt{machine: m}
	if image != "" {
		k, err := m.openKit(image)
		if err != nil {
			return nil, refusal{err}
		}
		defer k.close()
		if source, err = k.source(); err != nil {
			return nil, refusal{err}
		}
	}
	// This notes the files in /boot before they change. A failure shows again in the description.
	_ = m.fresh().describeBoot(&v1.Machine{})
	// A package that still fails may be repaired by its update, and apt waits for a lock that dpkg does not get. So the verdict comes later.
	_ = m.configurePending()
	// Sources and free space may have changed since the download.
	changes, writesEFI, err := source.fetch()
	if err != nil {
		return nil, err
	}
	if writesEFI {
		if err := drives.MountEFI(m.System); err != nil {
			return nil, err
		}
		if err := drives.RepairEFI(m.System); err != nil {
			return nil, err
		}
	}
	if _, err = source.upgrade(); err == nil {
		err = m.configurePending()
	}
	if err != nil {
		return nil, fmt.Errorf("the installation has failed: %s", lastMessages(err))
	}
	text := fmt.Sprintf("Packages changed: %d.", changes)
	// The update is complete, so what remains is no reason to stop it.
	if err := m.purgeOldKernels(); err != nil {
		text += fmt.Sprintf(" An old kernel stays: %s.", lastMessages(err))
	}
	if _, err := (apt{machine: m}).get("clean"); err != nil {
		text += fmt.Sprintf(" The downloaded packages stay: %s.", err)
	}
	_, _ = m.pendingUpdates(false) // only so that the next description is quick
	return &v1.HelperResponse{Changes: changes, Text: text}, nil
}

func (m machine) configurePending() error {
	return m.Run.Do("dpkg", slices.Concat(keepConfiguration, []string{"--configure", "-a"})...)
}

// kernelPackage captures the kernel's release.
var kernelPackage = regexp.MustCompile(`^linux-image-(\d.*?)(-unsigned)?$`)

// purgeOldKernels keeps the running kernel and the newest. Unlike apt, dpkg removes nothing else, and refuses one that is held or needed.
func (m machine) purgeOldKernels() error {
	known, err := m.knownPackages()
	if err != nil {
		return err
	}
	running := strings.TrimSpace(m.Read("/proc/sys/kernel/osrelease"))
	if running == "" {
		return errors.New("the running kernel is not known")
	}
	releases := map[string]string{}
	var newest string
	for name := range known {
		match := kernelPackage.FindStringSubmatch(name)
		if match == nil || strings.HasSuffix(name, "-dbg") {
			continue
		}
		releases[name] = match[1]
	}
	names := slices.Sorted(maps.Keys(releases))
	for i, name := range names {
		if i == 0 || m.Run.Do("dpkg", "--compare-versions", releases[name], "gt", newest) == nil {
			newest = releases[name]
		}
	}
	old := slices.DeleteFunc(names, func(name string) bool { return releases[name] == running || releases[name] == newest })
	if len(old) == 0 {
		return nil
	}
	return m.Run.Do("dpkg", append([]string{"--purge"}, old...)...)
}
