package storage

import (
	"io/fs"
	"path/filepath"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"
)

// allocationUnit is the block size of the file system for copies.
const allocationUnit = 4 << 10

// LimitSpace leaves some bytes free in the folder for copies. From then on, a write through a Mount fails if it needs more new blocks
// than are free, and a deletion frees blocks. All files are sparse. statfs does not show the limit, as if another program took the
// space just after each check.
func (s *Storage) LimitSpace(free int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.capacity = new(s.usedSpace() + free)
}

// UnlimitSpace ends that.
func (s *Storage) UnlimitSpace() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.capacity = nil
}

// SpaceRanOut reports whether a write has ever failed because of LimitSpace.
func (s *Storage) SpaceRanOut() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.spaceRanOut
}

func (s *Storage) usedSpace() (bytes int64) {
	_ = filepath.WalkDir(s.Copies(), func(path string, _ fs.DirEntry, _ error) error { // a file that has just gone takes no space
		var stat unix.Stat_t
		if unix.Lstat(path, &stat) == nil {
			bytes += stat.Blocks * sectorSize
		}
		return nil
	})
	return bytes
}

// checkSpace returns an error if the holes in a range of a file cannot be allocated.
func (s *Storage) checkSpace(f *file, at, end int64) error {
	if s.capacity == nil || !strings.HasPrefix(f.cache.Name(), s.Copies()) {
		return nil
	}
	var needed int64
	for block := at / allocationUnit * allocationUnit; block < end; block += allocationUnit {
		if data, err := f.cache.Seek(block, unix.SEEK_DATA); err != nil || data != block {
			needed += allocationUnit
		}
	}
	if needed > 0 && s.usedSpace()+needed > *s.capacity {
		s.spaceRanOut = true
		return syscall.ENOSPC
	}
	return nil
}
