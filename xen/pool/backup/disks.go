package backup

import (
	"context"
	"errors"
	"fmt"
	"os"

	"holdfast/xen/disk/archive"
	"holdfast/xen/disk/repository"
)

// Disks reads any part of the disks in a backup. A disk is given by its index in the manifest.
type Disks interface {
	Manifest() archive.Manifest
	ReadAt(disk int, b []byte, offset int64) error
	Close() error
}

// OpenDisks opens a backup in a destination. Like the reads, it blocks for as long as a share hangs, even after ctx has ended.
func (r *Registry) OpenDisks(ctx context.Context, destination, name string) (Disks, error) {
	d, err := r.find(destination)
	if err != nil {
		return nil, err
	}
	switch {
	case d.place() == "":
		return nil, fmt.Errorf("%s is a command, and not a folder", destination)
	case d.isBucket() || repository.IsName(name):
		return r.openIncrementalDisks(ctx, d, name)
	}
	return d.openTarDisks(ctx, name)
}

// Unverified reports whether damage in a backup can go unnoticed by its ReadAt. A tar file has only one checksum, over all of it.
func Unverified(d Disks) bool {
	_, isTar := d.(tarDisks)
	return isTar
}

// incrementalDisks verifies each piece that it reads.
type incrementalDisks struct {
	*repository.Backup
	ctx   context.Context // ends with that of OpenDisks, or with Close
	close func()
}

func (i incrementalDisks) ReadAt(disk int, b []byte, offset int64) error {
	return i.Backup.ReadAt(i.ctx, disk, b, offset)
}

func (i incrementalDisks) Close() error {
	i.close()
	return nil
}

func (r *Registry) openIncrementalDisks(ctx context.Context, d definition, name string) (Disks, error) {
	backups, closeStore, err := r.openRepository(d, bucketAttempts)
	if err != nil {
		return nil, err
	}
	b, err := backups.Open(ctx, name)
	if err != nil {
		closeStore()
		return nil, err
	}
	ctx, cancel := context.WithCancel(ctx)
	return incrementalDisks{b, ctx, func() { cancel(); closeStore() }}, nil
}

type tarDisks struct {
	*archive.Index
	file *os.File
}

func (t tarDisks) Manifest() archive.Manifest { return t.Index.Manifest }
func (t tarDisks) Close() error               { return t.file.Close() }

func (d definition) openTarDisks(ctx context.Context, name string) (Disks, error) {
	dir, err := folder(d.Folder).open(d.root)
	if err != nil {
		return nil, err
	}
	defer dir.Close()
	file, err := openFile(dir, name)
	if err != nil {
		return nil, err
	}
	var index *archive.Index
	info, err := file.Stat()
	if err == nil {
		index, err = archive.NewIndex(ctx, file, info.Size())
	}
	if err != nil {
		return nil, errors.Join(err, file.Close())
	}
	return tarDisks{index, file}, nil
}
