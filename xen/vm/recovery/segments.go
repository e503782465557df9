package recovery

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"holdfast/xen/disk"
	"holdfast/xen/disk/claim"
	"holdfast/xen/disk/device"
)

const (
	segmentPrefix = stateFile + "-"
	// A segment has a sixteenth of the copy's size, within these limits.
	minSegment, maxSegment = 256 << 10, 64 << 20
)

// segments is the journal as one sequence of bytes, in preallocated files of equal size. A full disk shows when the next one is created.
// One file is open at a time.
type segments struct {
	place disk.Place
	size  int64

	file  device.Device // nil: none is open
	index int64
	dirty bool // it has writes that are not durable
}

func (s *segments) path(index int64) string {
	return filepath.Join(s.place.Folder, segmentPrefix+strconv.FormatInt(index, 10))
}

// use makes a segment the open one. The one before is synced, because a failure to write it back would go unnoticed once it is closed.
func (s *segments) use(index int64, create bool) error {
	if s.file != nil && s.index == index {
		return nil
	}
	if err := errors.Join(s.sync(), s.close()); err != nil {
		return err
	}
	open := devicesOf(s.place).Open
	if create {
		open = devicesOf(s.place).Create
	}
	file, err := open(s.path(index), s.size)
	if !create && (errors.Is(err, fs.ErrNotExist) || errors.Is(err, device.ErrSize)) {
		return fmt.Errorf("%w: %w", ErrDamaged, err)
	}
	if err != nil {
		return err
	}
	if s.file, s.index = file, index; create {
		return devicesOf(s.place).SyncFolder(s.place.Folder)
	}
	return nil
}

func (s *segments) ReadAt(b []byte, at int64) (int, error) {
	return s.each(b, at, false, device.Device.ReadAt)
}

func (s *segments) WriteAt(b []byte, at int64) (int, error) {
	return s.each(b, at, true, device.Device.WriteAt)
}

func (s *segments) each(b []byte, at int64, write bool, do func(device.Device, []byte, int64) (int, error)) (done int, err error) {
	for done < len(b) && err == nil {
		if err := s.use(at/s.size, write); err != nil {
			return done, err
		}
		s.dirty = s.dirty || write
		var n int
		n, err = do(s.file, b[done:][:min(int64(len(b)-done), s.size-at%s.size)], at%s.size)
		done, at = done+n, at+int64(n)
	}
	return done, err
}

// sync makes all writes durable.
func (s *segments) sync() error {
	if !s.dirty {
		return nil
	}
	s.dirty = false
	return s.file.Sync()
}

func (s *segments) close() (err error) {
	if s.file != nil {
		err = s.file.Close()
	}
	s.file, s.dirty = nil, false
	return err
}

// remove removes the segments from index first up to, but not including, end.
func (s *segments) remove(first, end int64) (err error) {
	if first <= s.index && s.index < end {
		err = s.close()
	}
	for index := first; index < end; index++ {
		err = errors.Join(err, devicesOf(s.place).Remove(s.path(index)))
	}
	return err
}

func isSegment(f fs.DirEntry) bool {
	return strings.HasPrefix(f.Name(), segmentPrefix) && claim.IsMetadata(f.Name())
}

// hasSegments reports whether a folder may have any.
func hasSegments(folder string) bool {
	files, err := os.ReadDir(folder)
	return err != nil || slices.ContainsFunc(files, isSegment)
}

// removeSegments removes all that a copy has.
func removeSegments(p disk.Place) error {
	files, err := os.ReadDir(p.Folder)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	for _, f := range files {
		if isSegment(f) {
			err = errors.Join(err, devicesOf(p).Remove(filepath.Join(p.Folder, f.Name())))
		}
	}
	return err
}
