package volume

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"

	"holdfast/engine/model"
	"holdfast/xen/disk"
	"holdfast/xen/disk/claim"
	"holdfast/xen/disk/staging"
)

// A restore also works if the copy has gone, as it does with the disk for copies. Its stage needs no copy. A blank one is made only
// after the pool has decided, in the job that begins to write the stage, so nothing can take it for the VM's data.

// Gone reports whether the copy counts as in sync, but has no data of the VM, and a restore could make it anew.
func (v *Volume) Gone() bool {
	c := v.env.Config()
	if c.Off {
		return !v.Closed() && v.offline.gone && v.offline.failure(&c) != nil
	}
	return v.copy.blank && v.copy.open != nil && !v.node.Runs(c.VM)
}

// isUnfilled reports whether a record, which may be nil, is that of a copy that was made anew and has not been filled.
func isUnfilled(record *model.CopyRecord) bool {
	return record != nil && record.Partial && len(record.History) == 0
}

// isGone reports whether the error of a baseline shows a copy that has gone, as opposed to a copy that is only out of reach.
func (o *opener) isGone(r *role, err error) bool {
	if errors.Is(err, errCopyGone) || errors.Is(err, errReplaced) {
		return true
	}
	if err == nil || o.place.CheckMounted() != nil {
		return false
	}
	lost := 0
	for _, d := range r.disks {
		c, _ := o.claims.Get(claim.Key{Owner: o.owner, Disk: d.file})
		if o.isLostImport(d.Own) {
			lost++
		} else if _, found := o.claims.Locate(c); d.Own != "" && !found {
			return false // a device of the operator's
		}
	}
	return lost > 0
}

// isLostImport reports whether a path is that of a file which create, import or restore made for the VM, and which is missing.
func (o *opener) isLostImport(path string) bool {
	_, imported := staging.In(o.cfg.Folder).Find(filepath.Dir(path), o.owner.Name)
	_, err := os.Lstat(path)
	return imported && errors.Is(err, fs.ErrNotExist)
}

// admitRestored is admitChosen for a restore that the pool has decided. It makes whatever has gone of the copy, and may be repeated.
func (o *opener) admitRestored(r role, id string) error {
	if err := o.place.CheckMounted(); err != nil {
		return err
	}
	if _, err := o.place.FindStage(id); err != nil { // or empty files would pass for the copy
		return err
	}
	if err := o.remakeImports(&r); err != nil {
		return err
	}
	if err := o.admitChosen(&r); err != nil {
		return err
	}
	if head, _, err := o.place.ReadIntentLog(); lacksCopy(err) || err == nil && len(o.missingFiles(&r, &head)) > 0 {
		r.head.Made, r.restored = r.HomeSince(r.self), true
		if _, _, err := o.open(&r); err != nil {
			return err
		}
		o.close((*disk.Copy).Close)
	}
	return nil
}

// remakeImports gives each disk whose file is lost an empty one. admitChosen claims that, like any file that has taken a disk's name.
func (o *opener) remakeImports(r *role) error {
	for _, d := range r.disks {
		if o.isLostImport(d.Own) {
			if err := staging.Remake(d.Own, d.Size); err != nil {
				return err
			}
		}
	}
	return nil
}
