package volume

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"holdfast/engine/mirror"
	"holdfast/engine/model"
	"holdfast/xen/base/worker"
	"holdfast/xen/disk/claim"
	"holdfast/xen/disk/staging"
	"holdfast/xen/hypervisor"
)

// A VM is deleted in two steps. The pool forgets it, so that each host releases its copy. Then the operation that has the operator's
// confirmation asks each host to delete what it has just released. Nothing in the log says "delete", so whatever comes between the steps
// leaves the data where forget does.

// Released is the copy of a forgotten VM, as this daemon has released it.
type Released struct {
	store *Store
	vm    model.VMID
	gen   model.Gen       // in which the VM was forgotten
	done  <-chan struct{} // the fields below may be read when it is closed

	folder string // where the disks that Holdfast made are now; empty: there were none
	err    error
}

// Released returns the copy of the VM that was forgotten in a generation, or nil if this host has not heard of that yet.
func (s *Store) Released(id model.VMID, gen model.Gen) *Released {
	if r := s.released[id]; r != nil && r.gen == gen {
		return r
	}
	return nil
}

// isImported reports whether a device is a file that create, import or restore has made for a VM. Any goroutine may call it.
func (s *Store) isImported(vm, device string) bool {
	_, found := staging.In(s.cfg.Folder).Find(filepath.Dir(device), vm)
	return found
}

// Wait returns when the copy is released, or why it could not be. It must not be called in the loop.
func (r *Released) Wait(ctx context.Context) error {
	select {
	case <-r.done:
		return r.err
	case <-ctx.Done():
		return ctx.Err()
	}
}

// Delete deletes the files that Holdfast has made for the VM's disks on this host. Whatever else is in the copy's folder stays: the
// folder may be older than the VM. It returns what remains under the VM's name, and must not be called in the loop.
func (r *Released) Delete(ctx context.Context, permit mirror.Permit, vm string, disks *hypervisor.Disks) (kept []string, err error) {
	if err := r.Wait(ctx); err != nil {
		return nil, err
	}
	var files []string
	g, _ := r.store.geometryOf(0, vm, disks) // it has the disks in any case
	for _, d := range g.disks {
		switch {
		case r.store.isImported(vm, d.Own):
			files = append(files, d.Own)
		case d.Own != "":
			kept = append(kept, d.Own)
		case r.folder != "":
			files = append(files, filepath.Join(r.folder, d.file))
		}
	}
	err = r.store.deleteReleased(permit, vm, files)
	left, failure := r.store.DeleteFormer(permit, vm, disks)
	return append(slices.DeleteFunc(kept, r.store.inUse), left...), errors.Join(err, failure)
}

// DeleteFormer deletes the files that Holdfast made for a deleted VM's disks, and that its copy has left when it moved away. It returns
// what remains here of the VM, and must not be called in the loop.
func (s *Store) DeleteFormer(permit mirror.Permit, vm string, disks *hypervisor.Disks) (left []string, err error) {
	if err := s.Place(vm).CheckMounted(); err != nil {
		return nil, err
	}
	var files, devices []string
	for _, d := range disks.All() {
		switch former := d.FormerDevices[s.cfg.Node.Self()]; {
		case s.isImported(vm, former):
			if s.claims.IsAsLeft(vm, former) { // it was free for any other use; if it stays, its folder is named
				files = append(files, former)
			}
		case former != "":
			devices = append(devices, former)
		}
	}
	err = s.deleteReleased(permit, vm, files)
	folders, failure := s.foldersOf(vm)
	devices = slices.DeleteFunc(devices, func(device string) bool { return slices.Contains(folders, filepath.Dir(device)) })
	saved := s.savedVersions(vm)
	if len(saved) > 1 {
		saved = []string{fmt.Sprintf("%d files of %s in %s", len(saved), vm, filepath.Dir(saved[0]))}
	}
	return slices.DeleteFunc(slices.Concat(folders, devices, saved), s.inUse), errors.Join(err, failure)
}

// inUse reports whether a VM has a disk on a device, or a disk or its copy in a folder, which so must not look like a leftover.
func (s *Store) inUse(path string) bool {
	_, isDisk := s.claims.Holder(path)
	_, hasDisk := s.claims.Find(func(c claim.Claim) bool {
		return c.State != claim.HandedBack && (filepath.Dir(c.Path) == path || s.Place(c.Name).Folder == path)
	})
	return isDisk || hasDisk
}

// foldersOf returns the folders under a VM's name: that of its copy, those that were set aside, and those of imports.
func (s *Store) foldersOf(vm string) (paths []string, err error) {
	own, imports := s.Place(vm).Folder, staging.In(s.cfg.Folder)
	for _, folder := range []string{s.cfg.Folder, string(imports)} {
		entries, err := os.ReadDir(folder)
		if err != nil && !errors.Is(err, os.ErrNotExist) {
			return nil, err
		}
		for _, e := range entries {
			path := filepath.Join(folder, e.Name())
			if _, imported := imports.Find(path, vm); imported || path == own || isSetAside(path, own) {
				paths = append(paths, path)
			}
		}
	}
	return paths, nil
}

// isSetAside reports whether a path is one to which a copy's folder is moved.
func isSetAside(path, folder string) bool {
	return path == folder+".removed" || strings.HasPrefix(path, folder+".released")
}

// awaitRelease returns when this host has released the disks of a forgotten VM. It must not be called in the loop.
func (s *Store) awaitRelease(ctx context.Context, vm string) error {
	var releasing *worker.Queue
	if err := s.cfg.Node.Do(func() { releasing = cmp.Or(s.releasing[vm], s.orphans) }); err != nil {
		return err
	}
	select {
	case <-addJob(releasing, func() {}):
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}
