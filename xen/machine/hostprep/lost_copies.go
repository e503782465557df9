package hostprep

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"holdfast/xen/machine/storage"
	"holdfast/xen/member"
)

// Copies is the state of the file system for copies on the running system.
type Copies struct {
	// UUID is that in /etc/fstab. It is empty unless the file system is mounted as MountCopies has it.
	UUID string
	// Device is the path of what is mounted, if anything.
	Device string
	// Dead means that it is mounted, but that its device is gone or the kernel has shut it down.
	Dead bool
	// Disks are the paths of those that have it although it is not mounted.
	Disks []string

	array string // its UUID, if it is known
}

// Lost reports whether there was a file system for copies, and it cannot be mounted or used.
func (c *Copies) Lost() bool { return c.UUID != "" && (c.Dead || c.Device == "" && len(c.Disks) == 0) }

// CopiesFolder returns the folder in which the daemon keeps the copies.
func (s *System) CopiesFolder() string {
	config, _ := member.ReadConfig(s.path(member.ConfigFile)) // the daemon reports a malformed one
	return filepath.Clean(cmp.Or(config.Disks.Folder, copiesFolder))
}

// MountedAt returns the device that is mounted at a folder, or "".
func (s *System) MountedAt(folder string) string { return s.sourceIn("/proc/mounts", folder) }

// InFstab reports whether a folder has an entry in /etc/fstab.
func (s *System) InFstab(folder string) bool { return s.sourceIn("/etc/fstab", folder) != "" }

// sourceIn returns the source of the last entry for a mount point, in a file with the format of fstab.
func (s *System) sourceIn(file, point string) (source string) {
	for line := range strings.Lines(s.Read(file)) {
		if isEntryFor(line, point) {
			source = strings.Fields(line)[0]
		}
	}
	return source
}

func isEntryFor(line, point string) bool {
	words := strings.Fields(line)
	return len(words) > 1 && words[0][0] != '#' && filepath.Clean(words[1]) == point
}

// copiesPoints returns the mount points of the file system for copies, with that of the whole file system last.
func (s *System) copiesPoints() []string {
	if strings.HasPrefix(s.sourceIn("/etc/fstab", copiesFolder), keptMount+"/") {
		return []string{copiesFolder, keptMount}
	}
	return []string{copiesFolder}
}

// FindCopies looks for the file system on all drives, and on the disks at some further paths.
func (s *System) FindCopies(paths []string) (*Copies, error) {
	folder, points := s.CopiesFolder(), s.copiesPoints()
	c := &Copies{Device: s.MountedAt(folder)}
	if uuid, is := strings.CutPrefix(s.sourceIn("/etc/fstab", points[len(points)-1]), "UUID="); is && folder == copiesFolder {
		c.UUID = strings.Trim(uuid, `"`)
	}
	if c.Device != "" {
		_, deviceErr := os.Stat(s.path(c.Device))
		_, folderErr := os.ReadDir(s.path(folder))
		gone := strings.HasPrefix(c.Device, "/dev/") && errors.Is(deviceErr, os.ErrNotExist)
		c.Dead = gone || errors.Is(folderErr, syscall.EIO) || errors.Is(folderErr, syscall.EUCLEAN)
	}
	if c.Device != "" || c.UUID == "" {
		return c, s.err
	}
	drives, err := storage.PhysicalDrives(s.Run)
	if err != nil {
		return nil, err
	}
	if len(paths) > 0 {
		further, err := storage.ListDevices(s.Run, append([]string{"--"}, paths...)...)
		if err != nil {
			return nil, err
		}
		drives = append(drives, further...)
	}
	c.Disks, c.array = storage.Locate(s.Run, drives, c.UUID)
	return c, s.err
}

// PlanNewCopies plans an empty file system for copies. Copies that are on the disks already may be another host's, so they are not adopted.
func (s *System) PlanNewCopies(paths []string, destroy bool) (*storage.Plan, error) {
	disks, err := storage.ReadUsage(s.Root).Survey(s.Run, paths)
	if err != nil {
		return nil, err
	}
	choice := storage.Choice{Copies: paths}
	if destroy {
		choice.Destroy = paths
	} else if i := slices.IndexFunc(disks, storage.Disk.HasCopies); i >= 0 && disks[i].Unavailable == "" {
		return nil, fmt.Errorf("%s has %s, so %w", disks[i].Name(), disks[i].Contents(), storage.ErrProtected)
	}
	return storage.NewPlan(disks, choice, true)
}

// ReplaceCopies applies a plan from PlanNewCopies, and mounts the new file system in place of the old one. The running daemon notices that.
func (s *System) ReplaceCopies(old *Copies, plan *storage.Plan) error {
	points := s.copiesPoints()
	err := plan.ApplyCopies(s.Run, func(v storage.Volume) error {
		for _, point := range points {
			if s.MountedAt(point) != "" {
				s.Do("umount", "--lazy", point) // a guest may keep an ISO image on it open
			}
		}
		s.forgetArray(cmp.Or(old.array, s.lastArray(old.UUID)))
		s.RecordArray(v)
		// From here on the daemon leaves the old one alone, even if it returns.
		isOld := func(line string) bool {
			return slices.ContainsFunc(points, func(point string) bool { return isEntryFor(line, point) })
		}
		s.Write("/etc/fstab", withoutLines(s.Read("/etc/fstab"), isOld)+copiesEntry(v))
		return s.err
	})
	if err != nil {
		return err
	}
	return s.MountCopiesNow()
}

// MountCopiesNow mounts what /etc/fstab names for the copies.
func (s *System) MountCopiesNow() error {
	s.Do("systemctl", "daemon-reload") // or systemd would unmount it, because the old device is missing
	for _, point := range slices.Backward(s.copiesPoints()) {
		if s.MountedAt(point) == "" {
			s.Do("mount", point)
		}
	}
	return s.err
}

// lastArray returns the UUID of the array on which the daemon has last seen a file system, or "". See xen/FORMATS.md.
func (s *System) lastArray(uuid string) string {
	var record struct {
		FileSystem struct {
			UUID   string
			Device struct{ Array string }
		}
	}
	if json.Unmarshal([]byte(s.Read(member.StateFolder+"/copies-filesystem.json")), &record) != nil || record.FileSystem.UUID != uuid {
		return ""
	}
	return record.FileSystem.Device.Array
}

func (s *System) forgetArray(array string) {
	if uuid := mdadmUUID(array); uuid != "" && s.sets(uuid, mdadmFile) {
		s.Write(mdadmFile, withoutLines(s.Read(mdadmFile), func(line string) bool { return line == "ARRAY UUID="+uuid }))
	}
}

func withoutLines(text string, drop func(line string) bool) (rest string) {
	for line := range strings.Lines(text) {
		if line = strings.TrimSuffix(line, "\n"); !drop(line) {
			rest += line + "\n"
		}
	}
	return rest
}
