// Package filesystem tests the file system of a folder, and mounts it again after its disk has failed or vanished.
//
//	works: Describe, Identify ─► fails ─► Unmount ─► Find, until the disk is back under any name ─► Mount
//
// A file system is recognized by its UUID and the size of its device, never by a path (R11). The package keeps no state, and all of it
// may block for as long as a disk hangs.
package filesystem

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/sys/unix"
)

// Probe writes a block in a folder, and flushes it. It leaves nothing behind. A disk that is full has not failed.
func Probe(folder string) error {
	file, err := os.OpenFile(folder, os.O_WRONLY|unix.O_TMPFILE, 0o600)
	if errors.Is(err, unix.EOPNOTSUPP) {
		if file, err = os.CreateTemp(folder, ".new-probe-"); err == nil {
			defer os.Remove(file.Name())
		}
	}
	if err == nil {
		defer file.Close()
		if _, err = file.Write(make([]byte, 4096)); err == nil {
			err = file.Sync()
		}
	}
	if errors.Is(err, unix.ENOSPC) || errors.Is(err, unix.EDQUOT) {
		return nil
	}
	return err
}

// FileSystem is all that is needed to mount one as it was.
type FileSystem struct {
	Type   string  `json:"type"`
	UUID   string  `json:"uuid"` // see Identify
	Device Device  `json:"device"`
	Mounts []Mount `json:"mounts"` // in the order in which they were made
	// Fstab has the sources that /etc/fstab names for the mount points. They change when the administrator replaces the disk.
	Fstab string `json:"fstab"`
}

// Mount is one place at which a file system is mounted.
type Mount struct {
	Point   string `json:"point"`
	Root    string `json:"root"` // the folder of the file system that appears there
	Options string `json:"options"`
}

// entry is a line of the mount table, as proc_pid_mountinfo(5) describes it.
type entry struct {
	Mount
	number, kind, source string
}

var unescape = strings.NewReplacer(`\134`, `\`, `\040`, " ", `\011`, "\t", `\012`, "\n")

// transientOptions describe the state of a file system, and not how it is to be mounted.
var transientOptions = []string{"rw", "ro", "emergency_ro", "shutdown", "nouuid"}

func readTable() (table []entry, err error) {
	text, err := os.ReadFile("/proc/self/mountinfo")
	for line := range strings.Lines(string(text)) {
		before, after, _ := strings.Cut(line, " - ")
		where, what := strings.Fields(before), strings.Fields(after)
		if len(where) < 6 || len(what) < 3 {
			continue
		}
		m := Mount{Point: unescape.Replace(where[4]), Root: unescape.Replace(where[3]), Options: where[5]}
		for option := range strings.SplitSeq(what[2], ",") {
			if !slices.Contains(transientOptions, option) {
				m.Options += "," + option
			}
		}
		table = append(table, entry{Mount: m, number: where[2], kind: what[0], source: unescape.Replace(what[1])})
	}
	return table, err
}

func contains(folder, path string) bool {
	return strings.HasPrefix(path+"/", strings.TrimSuffix(folder, "/")+"/")
}

// Describe returns the file system that has a folder, without its UUID.
func Describe(folder string) (FileSystem, error) {
	folder, err := filepath.EvalSymlinks(folder)
	if err != nil {
		return FileSystem{}, err
	}
	table, err := readTable()
	if err != nil {
		return FileSystem{}, err
	}
	var own entry
	for _, e := range table {
		if contains(e.Point, folder) && len(e.Point) >= len(own.Point) {
			own = e
		}
	}
	f := FileSystem{Type: own.kind, Device: deviceAt(own.source)}
	for _, e := range table {
		if e.number == own.number {
			f.Mounts = append(f.Mounts, e.Mount)
		}
	}
	f.Fstab = f.fstabSources()
	return f, nil
}

func (f *FileSystem) fstabSources() string {
	text, _ := os.ReadFile("/etc/fstab") // a host need not have one
	var sources []string
	for line := range strings.Lines(string(text)) {
		if words := strings.Fields(line); len(words) > 1 && words[0][0] != '#' && f.isAt(filepath.Clean(unescape.Replace(words[1]))) {
			sources = append(sources, words[0])
		}
	}
	return strings.Join(sources, " ")
}

func (f *FileSystem) isAt(point string) bool {
	return slices.ContainsFunc(f.Mounts, func(m Mount) bool { return m.Point == point })
}

// Covers reports whether a path is below one of its mount points.
func (f *FileSystem) Covers(path string) bool {
	return slices.ContainsFunc(f.Mounts, func(m Mount) bool { return contains(m.Point, path) })
}

// Identify reads the UUID of a file system that works.
func (f *FileSystem) Identify() (err error) {
	if f.UUID, err = f.Device.uuid(); err != nil {
		return fmt.Errorf("identify the file system on %s: %w", f.Device.Path, err)
	}
	return nil
}
