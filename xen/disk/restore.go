package disk

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"holdfast/xen/disk/device"
	"holdfast/xen/disk/layout"
	"holdfast/xen/internal/base/atomicfile"
)

// A backup reaches a closed copy through a sparse file in its folder, laid out like the copy. The name of that file is the state of
// the restore, so that every step is atomic:
//
//	restore-ID.staged ── BeginRestore ──► restore.writing ── FinishRestore ──► restore.done ── EndRestore ──► none
//	the disks are untouched               they are a mixture                   they are the backup, but the write
//	                                                                           intent and checksums are the old ones
//
// The empty file restore-ID.begun says whose data the last two are.
const (
	stagedPrefix, stagedSuffix = "restore-", ".staged"
	begunSuffix                = ".begun"
	writingFile                = "restore.writing"
	restoredFile               = "restore.done"

	// restoreSyncBytes is how much is written between two flushes. A larger backlog would hold up the flushes of running guests.
	restoreSyncBytes = 32 << 20
	// stageReserve is how much space a stage leaves free for other VMs.
	stageReserve = 128 << 20
)

// errGrowing is returned for a closed copy whose disks were made larger. That is complete only when it has been opened.
var errGrowing = errors.New("the disks have grown since the VM last ran: start it once")

// Stage is a backup on its way to a copy. It belongs to one goroutine.
type Stage struct {
	file     *os.File
	folder   string
	unsynced int
}

// NewStage creates a stage that reads as zeros. id must be new, and usable in a file name.
func NewStage(p Place, id string) (*Stage, error) {
	head, _, err := p.ReadMarks()
	if err != nil {
		return nil, err
	}
	if head.Size != layout.Size(p.Parts) { // completing that may zero the added part
		return nil, errGrowing
	}
	f, err := p.devices().CreateEmpty(p.stagePath(id))
	if err != nil {
		return nil, err
	}
	if err := f.Truncate(layout.Size(p.Parts)); err != nil {
		return nil, errors.Join(err, f.Close(), p.devices().Remove(f.Name()))
	}
	return &Stage{file: f, folder: p.Folder}, nil
}

func (p Place) stagePath(id string) string {
	return filepath.Join(p.Folder, stagedPrefix+id+stagedSuffix)
}

// WriteAt writes at a position in the copy's space. It fails rather than fill the file system.
func (s *Stage) WriteAt(b []byte, at int64) (int, error) {
	if free, err := device.Room(s.folder); err == nil && free-int64(len(b)) < stageReserve {
		return 0, fmt.Errorf("%s has no room for the backup's data, which is stored there until it is verified", s.folder)
	}
	n, err := s.file.WriteAt(b, at)
	if s.unsynced += n; err == nil && s.unsynced >= restoreSyncBytes {
		s.unsynced, err = 0, s.file.Sync()
	}
	return n, err
}

// Sync makes the stage durable.
func (s *Stage) Sync() error { return errors.Join(s.file.Sync(), atomicfile.SyncFolder(s.folder)) }

// Close leaves the file to BeginRestore or RemoveStages.
func (s *Stage) Close() error { return s.file.Close() }

// RemoveStages deletes all stages, and their markers, but those with the ID keep.
func RemoveStages(p Place, keep string) error {
	files, err := os.ReadDir(p.Folder)
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, unix.ENOTDIR) {
		return nil
	}
	for _, f := range files {
		suffix := filepath.Ext(f.Name())
		if strings.HasPrefix(f.Name(), stagedPrefix) && (suffix == stagedSuffix || suffix == begunSuffix) && f.Name() != stagedPrefix+keep+suffix {
			err = errors.Join(err, p.devices().Remove(filepath.Join(p.Folder, f.Name())))
		}
	}
	return err
}

// BeginRestore decides that a stage replaces the disks, in place of any earlier one. It does nothing if that was decided before,
// and fails if the stage was removed instead: what an earlier restore has left must not pass for it.
func BeginRestore(p Place, id string) error {
	begun := filepath.Join(p.Folder, stagedPrefix+id+begunSuffix)
	_, err := os.Stat(p.stagePath(id))
	if errors.Is(err, fs.ErrNotExist) {
		if _, err = os.Stat(begun); errors.Is(err, fs.ErrNotExist) {
			return errors.New("the staged backup is gone, so the restore has to be repeated")
		}
		return err
	}
	if err != nil {
		return err
	}
	if err := p.devices().WriteFile(begun, nil); err != nil {
		return err
	}
	return p.renameIfExists(p.stagePath(id), writingFile)
}

func (p Place) renameIfExists(path, name string) error {
	if err := p.devices().Rename(path, filepath.Join(p.Folder, name)); errors.Is(err, fs.ErrNotExist) {
		return nil
	} else if err != nil {
		return err
	}
	return p.devices().SyncFolder(p.Folder)
}

// Restoring reports whether a restore may have begun and not ended.
func Restoring(p Place) bool {
	return slices.ContainsFunc([]string{writingFile, restoredFile}, func(name string) bool {
		_, err := os.Lstat(filepath.Join(p.Folder, name))
		return !errors.Is(err, fs.ErrNotExist) && !errors.Is(err, unix.ENOTDIR)
	})
}

// FinishRestore writes the backup of a restore that has begun to the disks, all of it, whatever an earlier call has done. It must
// precede Open if Restoring says so. restored says that the disks are a backup's: the copy has to be opened with Beside, and EndRestore follows.
// progress may be nil.
func FinishRestore(ctx context.Context, p Place, progress func(done, total int64)) (restored bool, err error) {
	done, err := p.stay()
	if err != nil {
		return false, err
	}
	defer done()
	writing := filepath.Join(p.Folder, writingFile)
	if _, err = os.Stat(writing); err == nil {
		if err := p.writeBackup(ctx, writing, progress); err != nil {
			return false, fmt.Errorf("write the backup to the disks: %w", err)
		}
		if err := p.renameIfExists(writing, restoredFile); err != nil {
			return false, err
		}
	} else if !errors.Is(err, fs.ErrNotExist) {
		return false, err
	}
	if err = p.devices().Truncate(filepath.Join(p.Folder, restoredFile)); errors.Is(err, fs.ErrNotExist) {
		return false, nil
	} else if err != nil {
		return false, err
	}
	return true, DropJournal(p)
}

// AbandonRestore gives up a restore that has begun. It is for a copy that is about to be overwritten by the other one.
func AbandonRestore(p Place) error {
	return p.renameIfExists(filepath.Join(p.Folder, writingFile), restoredFile)
}

// EndRestore removes the last trace of a restore, durably.
func EndRestore(p Place) error {
	if err := p.devices().Remove(filepath.Join(p.Folder, restoredFile)); err != nil {
		return err
	}
	return p.devices().SyncFolder(p.Folder)
}

func (p Place) writeBackup(ctx context.Context, path string, progress func(done, total int64)) (err error) {
	stage, err := device.ReadOnly.Open(path, 0)
	if err != nil {
		return err
	}
	defer stage.Close() // it was only read
	var c Copy
	if err := c.openData(p); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, c.data.Close()) }()
	buffer, unsynced := make([]byte, 1<<20), 0
	for _, part := range p.Parts {
		end := min(part.At+part.Size, stage.Size()) // the disks may have grown since
		for at := part.At; at < end; at += int64(len(buffer)) {
			b := buffer[:min(int64(len(buffer)), end-at)]
			if _, err := stage.ReadAt(b, at); err != nil || ctx.Err() != nil {
				return errors.Join(err, ctx.Err())
			}
			if p.Disks[part.Disk].Thin && device.IsBlank(b) {
				err = device.Discard(c.data, at, int64(len(b)))
			} else {
				_, err = c.data.WriteAt(b, at)
			}
			if unsynced += len(b); err == nil && unsynced >= restoreSyncBytes {
				unsynced, err = 0, c.data.Sync()
			}
			if err != nil {
				return err
			}
			if progress != nil {
				progress(at+int64(len(b)), stage.Size())
			}
		}
	}
	return c.data.Sync()
}
