package doctor

import (
	"fmt"
	"slices"

	"holdfast/xen/base/units"
)

// checkWriteCaches looks for flushes that do not reach a volatile cache. Such a cache is no problem in itself: Holdfast flushes it
// before it relies on a write.
func checkWriteCaches(s *survey, r *report) (passed string) {
	for _, m := range r.machines(s.members) {
		passed = "Flushes reach every drive that reports a volatile cache."
		if failure := m.facts.Storage.Error; failure != "" {
			r.add(notChecked, about(m), "The drives of %s could not be inspected: %s.", m.Name, failure)
		}
		for _, st := range m.facts.Storage.Stores {
			checkFlushes(r, m, st)
		}
	}
	return passed
}

func checkFlushes(r *report, m *member, st store) {
	it := about(m).of(st.Path + " on")
	switch {
	case st.FileSystem == "tmpfs" || st.FileSystem == "ramfs":
		r.add(critical, it, "%s is in memory (%s), so a reboot loses it.", it.name, st.FileSystem).remedy("Move it to a disk.")
	case st.DriveError != "":
		r.add(notChecked, it, "The drives below %s could not be inspected: %s.", it.name, st.DriveError).
			remedy("Make sure that this storage honours flushes.")
	case st.NoBarrier && slices.ContainsFunc(st.Drives, func(d drive) bool { return d.Volatile }):
		r.add(critical, about(m).of(st.Mount+" on"), "%s on %s is mounted without barriers on a drive with a volatile cache, so a power cut can lose flushed writes.", st.Mount, m.Name).
			remedy("Remove the option from /etc/fstab on %s, and remount.", m.Name).command("mount -o remount,barrier %s", st.Mount)
	}
	for _, d := range st.Drives {
		if d.Volatile && d.WriteThrough != "" {
			r.add(critical, about(m).of(d.Name+" on"), "%s on %s has a volatile write cache, but Linux treats %s as write-through and sends it no flushes, so a power cut can lose flushed writes.",
				d.Name, m.Name, d.WriteThrough).
				remedy("Turn the flushes back on, on %s, and remove the udev rule or script that turned them off.", m.Name).
				command("echo 'write back' > %s", "/sys/block/"+d.WriteThrough+"/queue/write_cache")
		}
	}
}

const (
	// The pool's log and the events take a few MiB, but other programs write to that file system too.
	criticalFreeBytes = 64 << 20
	warningFreeBytes  = 512 << 20
)

func checkFreeSpace(s *survey, r *report) string {
	least := int64(-1)
	for _, m := range r.machines(s.members) {
		if failure := m.facts.Storage.Error; failure != "" {
			r.add(notChecked, about(m), "The free space on %s is not known: %s.", m.Name, failure)
		}
		for _, st := range m.facts.Storage.Stores {
			if st.Use == useDisk {
				continue
			}
			if checkSpace(r, m, st); least < 0 || st.Free < least {
				least = st.Free
			}
		}
	}
	if least < 0 {
		return ""
	}
	return fmt.Sprintf("The directories for state and copies have at least %s free.", units.Size(least))
}

func checkSpace(r *report, m *member, st store) {
	it := about(m).of(st.Path + " on")
	consequence := "When it is full, the daemon there stops."
	if st.Use == useCopies {
		consequence = "When it is full, the copies there fail."
	}
	var f finding
	switch {
	case st.SpaceError != "":
		r.add(notChecked, it, "The free space in %s is not known: %s.", it.name, st.SpaceError)
		return
	case st.Free < criticalFreeBytes:
		f = r.add(critical, it, "%s has only %s free. %s", it.name, units.Size(st.Free), consequence)
	case st.Free < warningFreeBytes:
		f = r.add(warning, it, "%s has only %s free. %s", it.name, units.Size(st.Free), consequence)
	case st.Holes > st.Free:
		severity := advice // thin provisioning is a choice, until space is nearly out
		if st.Free < st.Total/10 {
			severity = warning
		}
		f = r.add(severity, it, "%s has %s free, but its sparse copies can grow by %s. %s", it.name, units.Size(st.Free), units.Size(st.Holes), consequence)
	default:
		return
	}
	f.remedy("Free some space on %s, or enlarge the file system.", m.Name).command("df -h %s", st.Path)
}
