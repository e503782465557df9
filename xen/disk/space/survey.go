package space

import (
	"errors"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"

	"golang.org/x/sys/unix"

	"holdfast/xen/disk/claim"
	"holdfast/xen/disk/device"
	"holdfast/xen/disk/staging"
)

// survey is a host's space as it will be when all grants and one more request are carried out.
type survey struct {
	active    bool // it has a snapshot or a clone
	free      int64
	reserved  int64 // for the VMs
	discarded int64 // the part of that which Ledger.discarded returns
	holes     int64 // the reserved share of the holes in all their files; only refresh sets it
	size      int64 // of their files
	cost      Cost  // of the request
}

// with returns a request, followed by those of the grants. The caller holds l.mu.
func (l *Ledger) with(r Request) []Request {
	requests := []Request{r}
	for _, g := range l.grants {
		requests = append(requests, g.request)
	}
	return requests
}

// survey measures the VMs' files, with allocationOf or worstAllocationOf.
func (l *Ledger) survey(requests []Request, measure measurer) (s survey, err error) {
	snapshots, err := os.ReadDir(l.cfg.Snapshots)
	s.active = len(snapshots) > 0 || slices.ContainsFunc(requests, Request.reserves)
	var need int64
	if s.active || err == nil {
		if need, err = l.surveyDisks(&s, requests, measure); err != nil {
			return s, err
		}
	}
	s.discarded = l.discarded()
	if s.reserved = s.discarded; s.active {
		need += need / 64 // for the extent trees, should every block end up in another place
		s.reserved = max(s.discarded, need*int64(l.cfg.Percent())/100)
	}
	s.cost.Written += requests[0].Write
	s.free, err = device.Room(l.cfg.Folder) // last, so that a guest's write meanwhile counts twice rather than never
	return s, err
}

// discarded returns how much is reserved for the holes in the files that were created for copies.
func (l *Ledger) discarded() int64 { return l.forHoles(func(c claim.Claim) bool { return c.Created }) }

// CoversHoles reports whether the free space covered the holes of all VMs' files at the last measurement. Otherwise a sparse disk could
// grow into what another guest discards. It does no I/O.
func (l *Ledger) CoversHoles() bool { return l.coversHoles.Load() }

// forHoles returns the reserved share of the holes in some of the files. It lists no extents.
func (l *Ledger) forHoles(counts func(claim.Claim) bool) (bytes int64) {
	for _, c := range l.cfg.Claims.All() {
		if c.State == claim.Held && counts(c) {
			a, _ := worstAllocationOf(c.Path) // a file that is gone needs nothing
			bytes += max(0, a.size-a.allocated)
		}
	}
	if bytes == 0 {
		return 0
	}
	return bytes * int64(l.cfg.Percent()) / 100
}

// surveyDisks returns how many bytes the VMs could need after some requests, and notes the cost of the first. It goes by their
// outcome, so a request that is half done does not count twice.
func (l *Ledger) surveyDisks(s *survey, requests []Request, measure measurer) (need int64, err error) {
	planned, imaged := map[string]int64{}, map[string]bool{}
	for _, r := range requests {
		maps.Copy(planned, r.Clone)
		imaged[r.Image] = r.Image != ""
	}
	for path, vm := range l.disks() {
		local := l.isLocal(path)
		if !local && !imaged[vm] {
			continue
		}
		reflinked := imaged[vm] && l.cfg.CanClone(path, l.cfg.Folder)
		a, err := measure(path)
		if errors.Is(err, fs.ErrNotExist) {
			continue
		} else if err != nil {
			return 0, err
		}
		switch first := requests[0]; {
		case vm == "" || vm != first.Image:
		case reflinked:
			s.cost.Shared += a.data
		case first.Clone == nil: // a clone's files have their own reservation
			s.cost.Written += a.data
		}
		if reflinked {
			a.shared = max(a.shared, a.data)
		}
		if local {
			s.active = s.active || a.shared > 0
			s.size += a.size
			need += max(0, a.size-max(0, a.allocated-a.shared))
			planned[path] -= a.size
		}
	}
	for _, size := range planned {
		need += max(0, size)
	}
	return need, nil
}

// costOfOverwrite returns how many bytes a request adds to the files of a VM, beyond those that are reserved for the VM anyway.
func (l *Ledger) costOfOverwrite(r Request) (int64, error) {
	if r.Overwrite == "" || r.Data == 0 {
		return 0, nil
	}
	var unallocated int64
	for path, vm := range l.disks() {
		if vm != r.Overwrite || !l.isLocal(path) || l.cfg.CanClone(path, l.cfg.Folder) { // a reflink takes over the blocks of the data
			continue
		}
		a, err := allocationOf(path)
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return 0, err
		}
		unallocated += max(0, a.size-max(0, a.allocated-a.shared))
	}
	reserved := l.forHoles(func(c claim.Claim) bool {
		return c.Created && c.Name == r.Overwrite && !l.cfg.CanClone(c.Path, l.cfg.Folder)
	})
	if r.reserves() || l.forVMs.Load() > 0 {
		reserved = unallocated * int64(l.cfg.Percent()) / 100
	}
	return max(0, min(r.Data, unallocated)-reserved), nil
}

// disks returns the VM of each file and device that the pool writes to, by path. That of an unfinished import is "".
func (l *Ledger) disks() map[string]string {
	disks := map[string]string{}
	for _, path := range filesBelow(string(staging.In(l.cfg.Folder))) {
		disks[path] = ""
	}
	for _, c := range l.cfg.Claims.All() {
		if c.State == claim.Held {
			disks[c.Path] = c.Name
		} else if c.State == claim.HandedBack && disks[c.Path] == "" {
			delete(disks, c.Path)
		}
	}
	return disks
}

// isLocal reports whether a disk is in the file system of the copies. Each subvolume of btrfs has its own device number.
func (l *Ledger) isLocal(path string) bool {
	return sameFileSystem(path, l.cfg.Folder) || l.cfg.CanClone(path, l.cfg.Folder)
}

func sameFileSystem(one, other string) bool {
	var a, b unix.Stat_t
	return unix.Stat(one, &a) == nil && unix.Stat(other, &b) == nil && a.Dev == b.Dev
}

// filesBelow returns the files in the subfolders of a folder.
func filesBelow(folder string) []string {
	paths, _ := fs.Glob(os.DirFS(folder), "*/*") // the pattern is valid
	for i, path := range paths {
		paths[i] = filepath.Join(folder, path)
	}
	return paths
}
