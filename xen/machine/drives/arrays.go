package drives

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"holdfast/xen/machine/storage"
)

// array is a software RAID array, as Linux's admin-guide/md describes its folder in sysfs.
type array struct {
	name, level string
	running     bool
	degraded    bool
	slots       int
	action      string  // sync_action
	percent     *uint32 // while it is being rebuilt or reshaped, or waits for that
	usedBytes   int64   // of each member, after its offset
	members     []member
}

// member is a device in an array.
type member struct {
	path        string
	drive       storage.Device // zero if it is gone, or no part of a drive
	detached    bool           // md notices that only with its next request
	flags       []string
	hasSlot     bool
	offsetBytes int64
}

func (a *array) path() string { return "/dev/" + a.name }

func (b member) has(flag string) bool { return slices.Contains(b.flags, flag) }
func (b member) failed() bool         { return b.detached || b.has("faulty") }
func (b member) inSync() bool         { return !b.failed() && b.has("in_sync") }
func (b member) incomplete() bool     { return !b.failed() && !b.has("in_sync") }

// partition returns the number of the member among Holdfast's partitions, or 0.
func (b member) partition() int {
	for number := storage.EFIPartition; number <= storage.CopiesPartition; number++ {
		if b.drive.Path != "" && b.drive.Disk().Partition(number) == b.path {
			return number
		}
	}
	return 0
}

func (m *machine) readArrays() {
	folders, _ := filepath.Glob(m.sysfs("md*", "md")) // the pattern is well formed
	for _, folder := range folders {
		m.arrays = append(m.arrays, m.readArray(filepath.Base(filepath.Dir(folder))))
	}
}

func (m *machine) readArray(name string) *array {
	a := &array{
		name: name, level: m.attribute(name, "md/level"), action: m.attribute(name, "md/sync_action"),
		running:  !slices.Contains([]string{"", "clear", "inactive"}, m.attribute(name, "md/array_state")),
		degraded: m.number(name, "md/degraded") > 0,
		slots:    int(m.number(name, "md/raid_disks")), usedBytes: m.number(name, "md/component_size") << 10,
	}
	folders, _ := filepath.Glob(m.sysfs(name, "md", "dev-*"))
	for _, folder := range folders {
		entry := filepath.Base(folder)
		_, err := os.Stat(filepath.Join(folder, "block"))
		b := member{
			path: "/dev/" + strings.TrimPrefix(entry, "dev-"), detached: err != nil,
			flags:   strings.Split(m.attribute(name, "md", entry, "state"), ","),
			hasSlot: m.attribute(name, "md", entry, "slot") != "none", offsetBytes: m.number(name, "md", entry, "offset") * 512,
		}
		if !b.detached {
			b.drive, _ = m.locate(b.path)
		}
		a.degraded = a.degraded || b.detached && b.has("in_sync")
		a.members = append(a.members, b)
	}
	reshaping := !slices.Contains([]string{"", "none"}, m.attribute(name, "md/reshape_position"))
	hasSpare := a.count(member.incomplete) > 0
	replacing := a.count(func(b member) bool { return b.inSync() && b.has("want_replacement") }) > 0
	if reshaping || hasSpare && (a.degraded || replacing) || slices.Contains([]string{"recover", "resync", "reshape"}, a.action) {
		// It says "delayed" while another array on the same disks has its turn.
		var done, total uint64
		_, _ = fmt.Sscanf(m.attribute(name, "md/sync_completed"), "%d / %d", &done, &total)
		a.percent = new(uint32(min(99, 100*done/max(total, 1))))
	}
	return a
}

func (a *array) count(matches func(member) bool) (n int) {
	for _, b := range a.members {
		if matches(b) {
			n++
		}
	}
	return n
}

// on returns the member on a drive.
func (a *array) on(drive storage.Device) (b member, found bool) {
	for _, b := range a.members {
		if drive.Path != "" && b.drive.Path == drive.Path {
			return b, true
		}
	}
	return b, false
}

// uses reports whether a drive has a member that has not failed.
func (a *array) uses(drive storage.Device) bool {
	b, found := a.on(drive)
	return found && !b.failed()
}

// vacancies returns how many more members it takes to be whole.
func (a *array) vacancies() int {
	return a.slots - a.count(func(b member) bool { return !b.failed() })
}

// neededBytes returns the least size of a new member.
func (a *array) neededBytes() int64 {
	var offset int64
	for _, b := range a.members {
		offset = max(offset, b.offsetBytes)
	}
	return offset + a.usedBytes
}

// arrayAt returns the array with a path, or nil.
func (m *machine) arrayAt(path string) *array {
	if i := slices.IndexFunc(m.arrays, func(a *array) bool { return a.path() == path }); i >= 0 {
		return m.arrays[i]
	}
	return nil
}

// faultyIn returns the array that has given a drive up, or nil.
func (m *machine) faultyIn(drive storage.Device) *array {
	for _, a := range m.arrays {
		if b, found := a.on(drive); found && b.failed() {
			return a
		}
	}
	return nil
}
