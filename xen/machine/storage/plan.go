package storage

import (
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
)

const (
	mib = 1 << 20
	gib = 1 << 30

	minSystemBytes = 6 * gib
	maxSystemBytes = 32 * gib // on a disk that also has the copies
	minCopiesBytes = 2 * gib
)

// ErrProtected is wrapped when a choice would erase what is, or may be, data of VMs.
var ErrProtected = errors.New("it is kept")

// Choice is what the operator has asked for. A disk is named as by the kernel, by a path, or by its serial number.
type Choice struct {
	// System is one disk, or two for a mirror. Without any, only the file system for copies is planned.
	System []string `toml:"system"`
	// Copies is one disk, or several for an array. Without any, the copies stay where they are, or else share the system disks.
	Copies []string `toml:"copies"`
	// Destroy are those of the chosen disks that are erased even if they hold data of VMs.
	Destroy []string `toml:"destroy"`
}

// Plan says what happens to each disk.
type Plan struct {
	targets   []target
	untouched []Disk
	kept      []Volume // the file system for copies that is used again, once for each member of its array
}

// target is a disk that is written to.
type target struct {
	Disk
	system    bool
	copies    bool // it gets a new file system for copies
	keepTable bool // only its first three partitions are erased
}

func (t target) erased() []Volume {
	if t.keepTable {
		return t.Volumes[:SystemPartition]
	}
	return t.Volumes
}

// NewPlan checks a choice. withCopies is false for a witness.
func NewPlan(disks []Disk, choice Choice, withCopies bool) (*Plan, error) {
	system, systemErr := resolve(disks, choice.System)
	copies, copiesErr := resolve(disks, choice.Copies)
	destroy, destroyErr := resolve(disks, choice.Destroy)
	if err := errors.Join(systemErr, copiesErr, destroyErr); err != nil {
		return nil, err
	}
	if len(system) > 2 {
		return nil, errors.New("choose one disk for the system, or two for a mirror")
	}
	if !withCopies && len(copies) > 0 {
		return nil, errors.New("a witness has no disk for copies")
	}
	p := &Plan{}
	if withCopies {
		var err error
		if p.kept, err = findCopies(disks, copies, destroy); err != nil {
			return nil, err
		}
		shared := slices.ContainsFunc(copies, func(path string) bool { return slices.Contains(system, path) })
		switch {
		case len(p.kept) > 0:
			copies = nil
		case len(copies) == 0:
			copies = system
		case shared && !slices.Equal(copies, system):
			return nil, errors.New("put the copies on the same disks as the system, or only on other disks")
		}
	}
	for _, d := range disks {
		t := target{Disk: d, system: slices.Contains(system, d.Path), copies: slices.Contains(copies, d.Path)}
		if err := p.add(t, slices.Contains(destroy, d.Path)); err != nil {
			return nil, err
		}
	}
	return p, nil
}

func (p *Plan) add(t target, destroy bool) error {
	var needed int64
	if t.system {
		needed += minSystemBytes
	}
	if t.copies {
		needed += minCopiesBytes
	}
	switch {
	case needed == 0 && destroy:
		return fmt.Errorf("%s is to be destroyed, but would get neither the system nor the copies", t.Name())
	case needed == 0:
		p.untouched = append(p.untouched, t.Disk)
		return nil
	case t.Bytes < needed:
		return fmt.Errorf("%s is too small: it needs %d GiB", t.Disk, needed/gib)
	}
	if !destroy && slices.ContainsFunc(t.Volumes, Volume.protected) {
		t.keepTable = t.HasSystem() && !t.copies
		if slices.ContainsFunc(t.erased(), Volume.protected) {
			return fmt.Errorf("%s has %s, so %w", t.Name(), t.Contents(), ErrProtected)
		}
	}
	p.targets = append(p.targets, t)
	return nil
}

// resolve returns the sorted paths of the disks with some names.
func resolve(disks []Disk, names []string) (paths []string, err error) {
	for _, name := range names {
		device, _ := filepath.EvalSymlinks(name) // empty unless it is a path
		var found []Disk
		for _, d := range disks {
			if name == d.Name() || device == d.Path || name == d.Serial && name != "" && !d.secondPath {
				found = append(found, d)
			}
		}
		switch {
		case len(found) == 0:
			return nil, fmt.Errorf("there is no disk %q", name)
		case len(found) > 1:
			return nil, fmt.Errorf("%q matches both %s and %s", name, found[0].Name(), found[1].Name())
		case found[0].Unavailable != "":
			return nil, fmt.Errorf("%s cannot be used: %s", found[0].Name(), found[0].Unavailable)
		case slices.Contains(paths, found[0].Path):
			return nil, fmt.Errorf("%s is named twice", found[0].Name())
		}
		paths = append(paths, found[0].Path)
	}
	slices.Sort(paths)
	return paths, nil
}

// HasCopies reports whether the disk has a file system for copies that can be mounted again.
func (d Disk) HasCopies() bool { return slices.ContainsFunc(d.Volumes, Volume.reusable) }

func (v Volume) reusable() bool { return v.Folder != "" && v.UUID != "" }

// findCopies returns the existing file system for copies on the chosen disks, or on any disk if none is chosen.
func findCopies(disks []Disk, chosen, destroy []string) ([]Volume, error) {
	byUUID := map[string][]Volume{}
	var candidates, names []string
	for _, d := range disks {
		for _, v := range d.Volumes {
			if !v.reusable() || d.Unavailable != "" || slices.Contains(destroy, d.Path) {
				continue
			}
			byUUID[v.UUID] = append(byUUID[v.UUID], v)
			if len(chosen) == 0 || slices.Contains(chosen, d.Path) {
				candidates = append(candidates, v.UUID)
				names = append(names, filepath.Base(v.Path))
			}
		}
	}
	if len(candidates) == 0 {
		return nil, nil
	}
	if len(sortedSet(candidates)) > 1 {
		return nil, fmt.Errorf("%s have different file systems for copies. Choose one disk for the copies; the others are kept",
			strings.Join(names, " and "))
	}
	members := byUUID[candidates[0]]
	for _, other := range members[1:] {
		if other.Array == "" || other.Array != members[0].Array {
			return nil, fmt.Errorf("%s is a clone of %s, so either could be mounted. Remove one of them", other.Path, members[0].Path)
		}
	}
	return members, nil
}

// Erases reports whether the plan writes to any disk.
func (p *Plan) Erases() bool { return len(p.targets) > 0 }

// Destroyed returns the names of the disks that lose what is, or may be, data of VMs.
func (p *Plan) Destroyed() (names []string) {
	for _, t := range p.targets {
		if slices.ContainsFunc(t.erased(), Volume.protected) {
			names = append(names, t.Name())
		}
	}
	return names
}

// String describes the plan for the operator who confirms it.
func (p *Plan) String() string {
	var text strings.Builder
	for _, t := range p.targets {
		if t.keepTable {
			fmt.Fprintf(&text, "ERASE only the system on %s\n", t.Disk)
			fmt.Fprintf(&text, "KEEP  on %s: %s\n", t.Name(), describe(t.Volumes[SystemPartition:]))
		} else {
			fmt.Fprintf(&text, "ERASE %s: %s\n", t.Disk, t.Contents())
		}
	}
	for _, d := range p.untouched {
		if d.Unavailable == "" {
			fmt.Fprintf(&text, "KEEP  %s: %s\n", d, d.Contents())
		}
		if d.HasSystem() {
			fmt.Fprintf(&text, "      Make sure that the machine does not boot the old system on %s.\n", d.Name())
		}
	}
	if system := p.partitions(SystemPartition); len(system) > 0 {
		fmt.Fprintf(&text, "The system goes on %s.\n", mirrorOf(system))
	}
	if copies := p.partitions(CopiesPartition); len(copies) > 0 {
		fmt.Fprintf(&text, "The copies of VMs go on %s.\n", mirrorOf(copies))
	}
	var kept []string
	for _, v := range p.kept {
		kept = append(kept, v.Path)
	}
	if len(kept) > 0 {
		fmt.Fprintf(&text, "The copies of VMs stay on %s.\n", mirrorOf(kept))
	}
	return text.String()
}

func mirrorOf(paths []string) string {
	if len(paths) == 1 {
		return paths[0] + ", without a mirror"
	}
	if len(paths) > 2 {
		return "a RAID 10 array of " + strings.Join(paths, ", ")
	}
	return "a mirror of " + strings.Join(paths, " and ")
}

// partitions returns the paths of the partitions with a number that are formatted.
func (p *Plan) partitions(number int) (paths []string) {
	for _, t := range p.targets {
		if number == CopiesPartition && t.copies || number != CopiesPartition && t.system {
			paths = append(paths, t.Partition(number))
		}
	}
	return paths
}
