package disk

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"golang.org/x/sys/unix"

	"holdfast/engine/planted"
	"holdfast/xen/disk/device"
	"holdfast/xen/disk/layout"
	"holdfast/xen/disk/sums"
)

// A backup reaches a closed copy through a sparse file in its folder, laid out like the copy. The name of that file is the state of
// the restore, so that every step is atomic:
//
//	restore-ID.staged ── BeginRestore ──► restore.writing ── FinishRestore ──► restore.done ── EndRestore ──► none
//	the disks are untouched               they are a mixture                   they are the backup, but the write
//	                                                                           intent and checksums are the old ones
//
// The empty file restore-ID.begun says whose data the last two are. A stage may have checksums in restore-ID.sums, which
// BeginRestore renames to restore.sums.
const (
	stagedPrefix, stagedSuffix = "restore-", ".staged"
	begunSuffix                = ".begun"
	sumsSuffix                 = ".sums"
	restoredSumsFile           = "restore.sums"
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
	place    *Place
	id       string
	file     device.Device
	sums     *sums.Sums // may be nil
	unsynced int
}

// NewStage creates a stage that reads as zeros. id must be new, and usable in a file name.
func NewStage(p Place, id string) (*Stage, error) {
	head, _, err := p.ReadIntentLog()
	if err != nil {
		return nil, err
	}
	return newStage(p, id, head.Size)
}

// NewStage is the function of that name for a copy that is open.
func (c *Copy) NewStage(p Place, id string) (*Stage, error) { return newStage(p, id, c.head.Size) }

// NewStageWithoutCopy is NewStage for a copy that has gone, and is made anew before BeginRestore.
func NewStageWithoutCopy(p Place, id string) (*Stage, error) {
	if err := p.CheckMounted(); err != nil {
		return nil, err
	}
	if err := errors.Join(os.MkdirAll(p.Folder, 0o700), p.devices().SyncFolder(filepath.Dir(p.Folder))); err != nil {
		return nil, err
	}
	return newStage(p, id, layout.Size(p.Parts))
}

func newStage(p Place, id string, size int64) (*Stage, error) {
	if size != layout.Size(p.Parts) { // completing that may zero the added part
		return nil, errGrowing
	}
	file, err := p.createSparse(p.stagePath(id), size)
	if err != nil {
		return nil, err
	}
	return &Stage{place: &p, id: id, file: file}, nil
}

func (p Place) createSparse(path string, size int64) (device.Device, error) {
	f, err := p.devices().CreateEmpty(path)
	if err != nil {
		return nil, err
	}
	if err := errors.Join(f.Truncate(size), f.Close()); err != nil {
		return nil, errors.Join(err, p.devices().Remove(path))
	}
	return p.devices().Open(path, size)
}

// Devices gives the stage checksums, and returns them with its data, for a caller who writes both.
func (s *Stage) Devices() (device.Device, *sums.Sums, error) {
	if s.sums != nil {
		return s.file, s.sums, nil
	}
	file, err := s.place.createSparse(filepath.Join(s.place.Folder, stagedPrefix+s.id+sumsSuffix), sums.Bytes(s.file.Size()))
	if err != nil {
		return nil, nil, err
	}
	s.sums = sums.NewSequential(file)
	return s.file, s.sums, nil
}

func (p Place) stagePath(id string) string {
	return filepath.Join(p.Folder, stagedPrefix+id+stagedSuffix)
}

// WriteAt writes at a position in the copy's space. It fails rather than fill the file system.
func (s *Stage) WriteAt(b []byte, at int64) (int, error) {
	if free, err := s.place.devices().Room(s.place.Folder); err == nil && free-int64(len(b)) < stageReserve {
		return 0, fmt.Errorf("%s has no room for the backup's data, which is stored there until it is verified", s.place.Folder)
	}
	if err := s.writeSums(b, at); err != nil {
		return 0, err
	}
	n, err := s.file.WriteAt(b, at)
	if s.unsynced += n; err == nil && s.unsynced >= restoreSyncBytes {
		s.unsynced, err = 0, s.file.Sync()
	}
	return n, err
}

func (s *Stage) writeSums(data []byte, at int64) error {
	_, table, err := s.Devices()
	if err != nil || planted.On(planted.DaemonSkipsChecksums) {
		return err
	}
	return WriteChecksums(table, data, at)
}

// WriteChecksums stores the checksums of the blocks that data at a position covers in full. The others get theirs when the copy is read.
func WriteChecksums(table *sums.Sums, data []byte, at int64) error {
	var known []sums.Sum
	for from := -int(at % sums.Block); from < len(data); from += sums.Block {
		var sum sums.Sum
		if from >= 0 && from+sums.Block <= len(data) {
			sum = sums.Of(data[from:][:sums.Block])
		}
		known = append(known, sum)
	}
	return table.Write(at/sums.Block, known)
}

// Sync makes the stage durable.
func (s *Stage) Sync() (err error) {
	if s.sums != nil {
		err = s.sums.Sync()
	}
	return errors.Join(err, s.file.Sync(), s.place.devices().SyncFolder(s.place.Folder))
}

// Close leaves the file to BeginRestore or RemoveStages.
func (s *Stage) Close() (err error) {
	if s.sums != nil {
		err = s.sums.Close()
	}
	return errors.Join(err, s.file.Close())
}

// RemoveStages deletes all stages, and their markers, but those with the ID keep.
func RemoveStages(p Place, keep string) error {
	files, err := os.ReadDir(p.Folder)
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, unix.ENOTDIR) {
		return nil
	}
	for _, f := range files {
		suffix := filepath.Ext(f.Name())
		ofStage := suffix == stagedSuffix || suffix == begunSuffix || suffix == sumsSuffix
		if strings.HasPrefix(f.Name(), stagedPrefix) && ofStage && f.Name() != stagedPrefix+keep+suffix {
			err = errors.Join(err, p.devices().Remove(filepath.Join(p.Folder, f.Name())))
		}
	}
	return err
}

// BeginRestore decides that a stage replaces the disks, in place of any earlier one. It does nothing if that was decided before,
// and fails if the stage was removed instead: what an earlier restore has left must not pass for it.
func BeginRestore(p Place, id string) error {
	if err := p.takeStage(id); err != nil {
		return err
	}
	return p.renameIfExists(filepath.Join(p.Folder, stagedPrefix+id+sumsSuffix), restoredSumsFile)
}

// FindStage fails unless a stage is waiting for BeginRestore, or has been taken by it.
func (p Place) FindStage(id string) (waiting bool, err error) {
	if _, err = os.Stat(p.stagePath(id)); !errors.Is(err, fs.ErrNotExist) {
		return err == nil, err
	}
	if _, err = os.Stat(p.begunPath(id)); errors.Is(err, fs.ErrNotExist) {
		return false, errors.New("the staged backup is gone, so the restore has to be repeated")
	}
	return false, err
}

func (p Place) begunPath(id string) string {
	return filepath.Join(p.Folder, stagedPrefix+id+begunSuffix)
}

func (p Place) takeStage(id string) error {
	if waiting, err := p.FindStage(id); !waiting {
		return err
	}
	if err := errors.Join(p.removeDurably(restoredSumsFile), p.devices().WriteFile(p.begunPath(id), nil)); err != nil {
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
func Restoring(p Place) bool { return HalfRestored(p) || p.mayHave(restoredFile) }

// HalfRestored reports whether the disks may be a mixture of their old data and a stage.
func HalfRestored(p Place) bool { return p.mayHave(writingFile) }

func (p Place) mayHave(name string) bool {
	_, err := os.Lstat(filepath.Join(p.Folder, name))
	return !errors.Is(err, fs.ErrNotExist) && !errors.Is(err, unix.ENOTDIR)
}

// ExpectRestore makes Restoring true for a closed copy, durably, and leaves its disks alone.
func ExpectRestore(p Place) error {
	if err := p.removeDurably(restoredSumsFile); err != nil {
		return err
	}
	return p.devices().WriteFile(filepath.Join(p.Folder, restoredFile), nil)
}

// FinishRestore writes the backup of a restore that has begun to the disks, all of it, whatever an earlier call has done. It must
// precede Open if Restoring says so. restored says that the disks are a backup's: OpenRestored has to open the copy.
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
	if _, err = os.Stat(filepath.Join(p.Folder, restoredFile)); errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}
	// Truncating reflinked data takes as long as cloning it, whereas the file system frees a deleted file in the background.
	if free, _ := device.Room(p.Folder); err == nil && free < 2*stageReserve {
		err = p.devices().Truncate(filepath.Join(p.Folder, restoredFile))
	}
	if err != nil {
		return false, err
	}
	return true, DropJournal(p)
}

// AbandonRestore gives up a restore that has begun. It is for a copy that is about to be overwritten by the other one.
func AbandonRestore(p Place) error {
	if err := p.removeDurably(restoredSumsFile); err != nil {
		return err
	}
	return p.renameIfExists(filepath.Join(p.Folder, writingFile), restoredFile)
}

// EndRestore removes the last trace of a restore, durably.
func EndRestore(p Place) error {
	if err := p.removeDurably(restoredSumsFile); err != nil {
		return err
	}
	return p.removeDurably(restoredFile)
}

func (p Place) removeDurably(name string) error {
	if err := p.devices().Remove(filepath.Join(p.Folder, name)); err != nil {
		return err
	}
	return p.devices().SyncFolder(p.Folder)
}
