package claim

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"

	"holdfast/engine/planted"
	"holdfast/xen/base/atomicfile"
	"holdfast/xen/disk/device"
)

// ErrNotClaimed is wrapped when something is left alone because it is not the caller's.
var ErrNotClaimed = errors.New("it is left untouched")

func heldBy(path string, holder Claim) error {
	return fmt.Errorf("%s has a disk of %s, so %w", path, holder.Name, ErrNotClaimed)
}

// Access writes, deletes and renames the devices and files of one copy. It is a device.Opener.
type Access struct {
	table  *Table // nil: see Of
	opener device.Opener
	owner  Owner
	// owns reports whether a file that has no claim is the copy's.
	owns func(path string) bool
	// backings has the name of a disk for each path that UseBacking was given.
	backings sync.Map
}

// Access returns the access to the copy of a VM, whose metadata is in a folder and in some files of the state folder. It does no I/O.
// An owner that has only a name can write to no disk.
func (t *Table) Access(owner Owner, folder string, stateFiles ...string) *Access {
	return t.access(owner, func(path string) bool {
		return slices.Contains(stateFiles, path) || filepath.Dir(path) == folder && IsMetadata(path)
	})
}

func (t *Table) access(owner Owner, owns func(path string) bool) *Access {
	return &Access{table: t, opener: t.opener, owner: owner, owns: owns}
}

// Of returns an opener as the Access that it is. Programs that use package disk without a daemon have no claims, so any other opener,
// or nil, gives an Access that authorizes everything.
func Of(opener device.Opener) *Access {
	if a, is := opener.(*Access); is {
		return a
	}
	return &Access{opener: cmp.Or(opener, device.System)}
}

// action is what authorize is asked about.
type action int

const (
	write  action = iota // open for writing, or create
	remove               // delete or rename
)

// authorize decides every write to, deletion of and renaming of a user's device or a file of a copy.
func (a *Access) authorize(do action, path string) error {
	t := a.table
	switch {
	case t == nil, do == remove && planted.On(planted.DaemonSkipsOwnFileList):
		return nil
	case t.unusable != nil:
		return t.unusable
	}
	if disk, is := a.backings.Load(path); is {
		path = a.Resolve(disk.(string), "")
	}
	identity, missing := t.Identify(path)
	if missing != nil && !errors.Is(missing, fs.ErrNotExist) {
		return missing
	}
	allowed := a.owns(path)
	for _, c := range t.All() {
		switch {
		case c.State == HandedBack || !c.covers(path, identity):
		case do == write && c.Owner == a.owner && c.admitted:
			allowed = true
		case do == remove && c.Name == a.owner.Name && c.Created:
			allowed = true
		case c.Exclusive():
			return heldBy(path, c)
		}
	}
	if allowed {
		return nil
	}
	return cmp.Or(missing, fmt.Errorf("%s is not claimed for %s, so %w", path, a.owner.Name, ErrNotClaimed))
}

// Resolve returns where the device of a disk is now. path is where the caller expects it.
func (a *Access) Resolve(disk, path string) string {
	if a.table == nil || a.IsBacking(path) {
		return path
	}
	if c, found := a.table.Get(Key{Owner: a.owner, Disk: disk}); found && c.State != HandedBack {
		path, _ = a.table.Locate(c)
	}
	return path
}

// UseBacking lets a second device stand for that of a disk. Holdfast has made it from the first one, which now leads to the mirror.
func (a *Access) UseBacking(disk, backing string) { a.backings.Store(backing, disk) }

// IsBacking reports whether UseBacking was given a path. It does no I/O.
func (a *Access) IsBacking(path string) bool {
	_, is := a.backings.Load(path)
	return is
}

// Open implements device.Opener.
func (a *Access) Open(path string, size int64) (device.Device, error) {
	return a.open(a.opener.Open, path, size)
}

// Create implements device.Opener. The claim on a new disk file gets its identity here.
func (a *Access) Create(path string, size int64) (device.Device, error) {
	if err := a.checkRoom(path, size); err != nil {
		return nil, err
	}
	d, err := a.open(a.opener.Create, path, size)
	if err != nil || a.table == nil {
		return d, err
	}
	key := Key{Owner: a.owner, Disk: filepath.Base(path), Created: true}
	if c, found := a.table.Get(key); found && c.Identity == "" {
		identity, err := a.table.Identify(path)
		if err != nil {
			return nil, errors.Join(err, d.Close())
		}
		folder, _ := a.table.Identify(filepath.Dir(path)) // without it, only checksums can show that the folder was copied
		a.table.update(key, func(c *Claim) { c.Identity, c.Folder = identity, folder })
	}
	return d, nil
}

func (a *Access) open(how func(string, int64) (device.Device, error), path string, size int64) (device.Device, error) {
	if err := a.authorize(write, path); err != nil {
		return nil, err
	}
	d, err := how(path, size)
	if err != nil {
		return nil, err
	}
	if err := a.authorize(write, path); err != nil { // another device may have taken the name in between
		return nil, errors.Join(err, d.Close())
	}
	return d, nil
}

// OpenToRead opens a disk that the caller only reads. A claimed one is opened as by Open, which fails while something else uses it.
func (a *Access) OpenToRead(path string) (device.Device, error) {
	d, err := a.Open(path, 0)
	if errors.Is(err, ErrNotClaimed) {
		return device.ReadOnly.Open(path, 0)
	}
	return d, err
}

// do runs f if an action is authorized.
func (a *Access) do(what action, path string, f func() error) error {
	if err := a.authorize(what, path); err != nil {
		return err
	}
	return f()
}

// CreateEmpty creates a file that must not exist.
func (a *Access) CreateEmpty(path string) (*os.File, error) {
	if err := a.authorize(write, path); err != nil {
		return nil, err
	}
	return os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
}

// Extend is device.Extend.
func (a *Access) Extend(path string, size int64) error {
	if err := a.checkRoom(path, size); err != nil {
		return err
	}
	return a.do(write, path, func() error { return device.Extend(path, size) })
}

// Blank is device.Blank. That can take hours, so each step is authorized again.
func (a *Access) Blank(path string, from, to int64, guard func(step func() error) error) error {
	guarded := func(step func() error) error {
		return a.do(write, path, func() error { return guard(step) })
	}
	return a.do(write, path, func() error { return device.Blank(path, from, to, guarded) })
}

// Truncate empties a file.
func (a *Access) Truncate(path string) error {
	return a.do(write, path, func() error { return os.Truncate(path, 0) })
}

// WriteFile replaces a small file atomically and durably.
func (a *Access) WriteFile(path string, content []byte) error {
	return a.do(write, path, func() error { return atomicfile.Write(path, content) })
}

// WriteSharedFile is WriteFile for a file that the other copies of this host write too.
func (a *Access) WriteSharedFile(path string, content []byte) error {
	if t := a.table; t != nil {
		t.sharedWrite.Lock()
		defer t.sharedWrite.Unlock()
	}
	return a.WriteFile(path, content)
}

// Remove deletes a file. There need not be one.
func (a *Access) Remove(path string) error {
	err := a.do(remove, path, func() error { return os.Remove(path) })
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}

// Rename renames a file. It replaces only one that Remove could delete. A disk's file is the operator's afterwards.
func (a *Access) Rename(from, to string) error {
	if _, err := os.Lstat(to); err == nil {
		if err := a.authorize(remove, to); err != nil {
			return err
		}
	}
	err := a.do(remove, from, func() error { return a.rename(from, to) })
	if err != nil || a.table == nil || IsMetadata(from) {
		return err
	}
	// The claim has to outlast a power cut that brings the old name back.
	if err := errors.Join(a.SyncFolder(filepath.Dir(to)), a.SyncFolder(filepath.Dir(from))); err != nil {
		return err
	}
	a.table.HandBack(func(c Claim) bool { return c.Created && c.Path == from })
	return nil
}

// Renamer is a device.Opener that models how renames are lost in a power cut.
type Renamer interface {
	Rename(from, to string) error
	SyncFolder(path string) error
}

func (a *Access) rename(from, to string) error {
	if renamer, is := a.opener.(Renamer); is {
		return renamer.Rename(from, to)
	}
	return os.Rename(from, to)
}

// SyncFolder makes the names in a folder durable.
func (a *Access) SyncFolder(path string) error {
	if renamer, is := a.opener.(Renamer); is {
		return renamer.SyncFolder(path)
	}
	return atomicfile.SyncFolder(path)
}

// AccessBelow returns the access to everything below a folder of Holdfast's own, except for files that a VM has claimed as its disks.
func (t *Table) AccessBelow(folder string) *Access {
	return t.access(Owner{}, func(path string) bool { return strings.HasPrefix(path, folder+"/") })
}

// CanClone implements device.CanClone.
func (a *Access) CanClone(path, folder string) bool { return device.CanClone(a.opener, path, folder) }

// OpenReadOnly is device.ReadOnly.Open, unless the opener has its own way.
func (a *Access) OpenReadOnly(path string, size int64) (device.Device, error) {
	type reader interface {
		OpenReadOnly(path string, size int64) (device.Device, error)
	}
	if r, is := a.opener.(reader); is {
		return r.OpenReadOnly(path, size)
	}
	return device.ReadOnly.Open(path, size)
}
