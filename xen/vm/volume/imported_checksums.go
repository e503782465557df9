package volume

import (
	"errors"
	"os"
	"path/filepath"

	"holdfast/xen/disk"
	"holdfast/xen/disk/staging"
)

// adoptImportedChecksums gives a copy that has just been opened the checksums with which a clone or a restore has made its disks.
func (o *opener) adoptImportedChecksums(c *disk.Copy, r *role) (err error) {
	for i, d := range r.disks {
		folder, imported := staging.In(o.cfg.Folder).Find(filepath.Dir(d.Own), o.owner.Name)
		if !imported {
			continue
		}
		path := staging.Checksums(d.Own)
		table, missing := os.Stat(path)
		if missing != nil {
			continue
		}
		// They are void if dom0, or a guest under an earlier release, has written to the disk since.
		if data, failure := os.Stat(d.Own); failure == nil && !data.ModTime().After(table.ModTime()) {
			err = errors.Join(err, c.AdoptChecksums(o.place, i, path))
		}
		files := o.claims.AccessBelow(string(folder))
		err = errors.Join(err, files.Remove(path), files.SyncFolder(string(folder)))
	}
	return err
}
