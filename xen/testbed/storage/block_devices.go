package storage

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"syscall"
)

// BlockDevices is a Mount on a member whose volumes stand for block devices. They are still files, but are identified as drives are.
type BlockDevices struct {
	*Mount
	// Anonymous says that they have no serial numbers.
	Anonymous bool
}

// Identify returns an identity that survives renaming, or "" for a device that has none.
func (b BlockDevices) Identify(path string) (string, error) {
	info, err := os.Stat(path)
	if err != nil {
		return "", err
	}
	inode := info.Sys().(*syscall.Stat_t).Ino
	switch {
	case filepath.Dir(path) != filepath.Join(b.s.root, imagesFolder):
		return fmt.Sprint("file ", inode), nil
	case b.Anonymous:
		return "", nil
	}
	return fmt.Sprint("serial:", inode), nil
}

// Candidates returns the paths that a device may have which was once at a path.
func (BlockDevices) Candidates(path string) []string { return filesIn(filepath.Dir(path)) }

// ResetWriteCounters is what a boot does to block devices: afterwards only their contents can show whether they were written to. A new
// ctime has that effect on a file.
func (s *Storage) ResetWriteCounters() (err error) {
	for _, path := range filesIn(filepath.Join(s.root, imagesFolder)) {
		err = errors.Join(err, os.Chmod(path, 0o600))
	}
	return err
}

func filesIn(folder string) (paths []string) {
	entries, _ := os.ReadDir(folder) // a folder that is gone has no files
	for _, entry := range entries {
		if entry.Type().IsRegular() {
			paths = append(paths, filepath.Join(folder, entry.Name()))
		}
	}
	return paths
}
