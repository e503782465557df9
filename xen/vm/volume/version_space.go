package volume

import (
	"fmt"
	"os"
	"path/filepath"
	"time"

	"holdfast/xen/base/iolock"
)

// versionAllowance is how much disputedFolder may take even from a nearly full file system, so that a few bad blocks or interrupted writes
// never need an operator. Beyond that, it leaves at least as much free as it takes.
const versionAllowance = 16 << 20

// versionSpace bounds the size of disputedFolder.
type versionSpace struct {
	mu         iolock.Mutex
	used       int64
	measuredAt time.Time // only an operator deletes files, so the folder is seldom listed
}

// take accounts for a new file, or fails if it has no room. room is how much is free and not reserved.
func (s *versionSpace) take(folder string, size, room int64) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if time.Since(s.measuredAt) >= keptInterval {
		s.used, s.measuredAt = sizeOfFiles(folder), time.Now()
	}
	used, left := s.used+size, room-size
	switch {
	case used <= versionAllowance:
	case left < spillReserve:
		return fmt.Errorf("%s is nearly full", filepath.Dir(folder))
	case left < used:
		return fmt.Errorf("%s has taken half of the free space", folder)
	}
	s.used = used
	return nil
}

func sizeOfFiles(folder string) (size int64) {
	entries, _ := os.ReadDir(folder) // most hosts have no such folder
	for _, entry := range entries {
		if info, err := entry.Info(); err == nil {
			size += info.Size()
		}
	}
	return size
}
