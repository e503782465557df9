package claim

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"

	"golang.org/x/sys/unix"
)

// The folder of a copy may be older than its VM, and people put files into it. So it is never deleted or renamed as a whole, unless
// all that is in it is the copy's: the disk files that have a claim, and the metadata, whose names are fixed.

const diskFileNames = `data(-[[:alnum:]]+(\.\d+)?)?`

var (
	// metadataName matches the files that xen/FORMATS.md lists, and the temporary names under which files are created.
	metadataName = regexp.MustCompile(`^(\.new-)?(record|definition\.json|marks|marks\.larger|sums(\.blank)?|digests|holes|scrub|epoch|baseline|` +
		`changes(\.periods)?|recovery(-\d+|-preimages)?|restore-[[:alnum:]]+\.(staged|begun|sums)|restore\.(writing|done|sums)|` + diskFileNames + `\.new)(\.new)?$`)
	diskFileName = regexp.MustCompile(`^` + diskFileNames + `$`)
)

// IsMetadata reports whether a file has a name that a copy needs in its folder for something other than a disk.
func IsMetadata(path string) bool { return metadataName.MatchString(filepath.Base(path)) }

// ownFiles returns the files in a folder that may be deleted or renamed, and whether there are no others. Those that say whose copy
// it is come last, so that work which was interrupted is found again.
func (a *Access) ownFiles(folder string) (paths []string, all bool, err error) {
	entries, err := os.ReadDir(folder)
	if err != nil {
		return nil, false, err
	}
	for _, e := range entries {
		path := filepath.Join(folder, e.Name())
		err := a.authorize(remove, path)
		switch {
		case err == nil:
			paths = append(paths, path)
		case !errors.Is(err, ErrNotClaimed) && !errors.Is(err, fs.ErrNotExist):
			return nil, false, err
		}
	}
	rank := func(path string) int { return slices.Index([]string{"record", "marks"}, filepath.Base(path)) }
	slices.SortStableFunc(paths, func(x, y string) int { return rank(x) - rank(y) })
	return paths, len(paths) == len(entries), nil
}

// handBack ends the claims of the copy in the folder, whichever VM of this name it belongs to: those on files that Holdfast has
// created, or those on devices.
func (a *Access) handBack(created bool) {
	if a.table != nil {
		a.table.HandBack(func(c Claim) bool { return c.Name == a.owner.Name && c.Exclusive() && c.Created == created })
	}
}

// Erase hands back the devices of the copy in a folder, and deletes its files. The folder goes too if nothing else is in it.
func (a *Access) Erase(folder string) error {
	a.handBack(false)
	if err := a.removeOwn(folder); err != nil {
		return err
	}
	a.handBack(true)
	return nil
}

func (a *Access) removeOwn(folder string) error {
	paths, _, err := a.ownFiles(folder)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	for _, path := range paths {
		if err := a.Remove(path); err != nil {
			return err
		}
	}
	removeIfEmpty(folder)
	return nil
}

func removeIfEmpty(folder string) { _ = unix.Rmdir(folder) }

// MoveAside hands back the devices of the copy in a folder, and moves its files, if there are any, to a new folder. They are the
// operator's from then on. The caller has found a copy there.
func (a *Access) MoveAside(folder, to string) error {
	a.claimForMove(folder)
	a.handBack(false)
	paths, all, err := a.ownFiles(folder)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		err = nil
	case err != nil:
	case len(paths) == 0:
		removeIfEmpty(folder)
	case all:
		err = errors.Join(a.rename(folder, to), a.SyncFolder(filepath.Dir(to)))
	default:
		err = a.moveEach(paths, to)
	}
	if err == nil {
		a.handBack(true)
	}
	return err
}

func (a *Access) moveEach(paths []string, to string) error {
	if err := errors.Join(os.Mkdir(to, 0o700), a.SyncFolder(filepath.Dir(to))); err != nil {
		return err
	}
	for _, path := range paths {
		if err := a.Rename(path, filepath.Join(to, filepath.Base(path))); err != nil {
			return err
		}
	}
	return errors.Join(a.SyncFolder(to), a.SyncFolder(filepath.Dir(paths[0])))
}

// claimForMove claims the disk files of a copy that an earlier release or another installation has left, by their names. A copy that
// has claims gets only the files that have taken the place of its own, as when the folder was restored from a backup.
func (a *Access) claimForMove(folder string) {
	t := a.table
	if t == nil {
		return
	}
	_, hasClaims := t.Find(func(c Claim) bool { return c.Name == a.owner.Name && c.Exclusive() })
	for _, path := range list(folder) {
		name := filepath.Base(path)
		identity, err := t.Identify(path)
		if err != nil || !diskFileName.MatchString(name) {
			continue
		}
		if _, brought := t.Find(func(c Claim) bool { return c.Identity == identity && !c.Created }); brought {
			continue
		}
		c, listed := t.Find(func(c Claim) bool { return c.Name == a.owner.Name && c.Disk == name && c.Created && c.Exclusive() })
		if !listed && hasClaims {
			continue
		}
		if !listed {
			c.Key = Key{Owner: Owner{Name: a.owner.Name}, Disk: name, Created: true}
		}
		_ = t.Put(Claim{Key: c.Key, State: Held, Path: path, Identity: identity}) // a file that another VM holds stays where it is
	}
}

// Delete deletes a file that a VM has handed back, and its folder if that is then empty. ErrNotClaimed is wrapped if another file has
// taken its name, or another VM has it by now.
func (t *Table) Delete(vm, path string) error {
	identity, _ := t.Identify(path) // Remove reports the error
	_, handedBack := t.Find(func(c Claim) bool { return c.Name == vm && c.State == HandedBack && c.Identity == identity })
	_, reserved := t.Find(func(c Claim) bool { return c.State == Reserved && c.Identity == identity })
	err := t.access(Owner{}, func(string) bool { return handedBack && !reserved }).Remove(path)
	removeIfEmpty(filepath.Dir(path))
	return err
}

// NoteLeft records that a copy has moved away from the files of some claims, which are handed back by now.
func (t *Table) NoteLeft(claims []Claim) {
	for _, left := range claims {
		info, err := os.Stat(left.Path)
		if err != nil || !info.Mode().IsRegular() {
			continue // so that IsAsLeft is false
		}
		t.change(func(next *contents) {
			if i := newestOn(next.Claims, left.Identity); i >= 0 && next.Claims[i].State == HandedBack {
				next.Claims[i].Modified = info.ModTime().UnixNano()
			}
		})
	}
}

// IsAsLeft reports whether a file has had no other claim, and no change, since the copy of a VM moved away from it.
func (t *Table) IsAsLeft(vm, path string) bool {
	identity, identifyErr := t.Identify(path)
	info, statErr := os.Stat(path)
	claims := t.All()
	i := newestOn(claims, identity)
	return identifyErr == nil && statErr == nil && i >= 0 && claims[i].Name == vm && claims[i].Modified == info.ModTime().UnixNano()
}

// newestOn returns the index of the last claim on what has an identity, or -1.
func newestOn(claims []Claim, identity string) int {
	for i, c := range slices.Backward(claims) {
		if c.Identity == identity {
			return i
		}
	}
	return -1
}

// Purge deletes disks and metadata in a folder that Holdfast has made for temporary data: an unfinished import, or a probe guest. Other
// files stay, and so does one that a VM holds.
func (t *Table) Purge(folder string) error {
	owns := func(path string) bool {
		return IsMetadata(path) || diskFileName.MatchString(filepath.Base(path)) || filepath.Ext(path) == ".raw"
	}
	return t.access(Owner{}, owns).removeOwn(folder)
}
