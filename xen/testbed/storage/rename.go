package storage

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"holdfast/faults"
)

// rename is one that is not durable yet. As in a journaling file system, renames become durable in the order in which they were made.
type rename struct{ from, to string }

// Rename renames a file or folder. A power cut may undo that until SyncFolder is called for its old or its new folder.
func (m *Mount) Rename(from, to string) error {
	var renamed func(from, to string)
	err := m.cached(func() error {
		replaces := exists(to)
		if err := os.Rename(from, to); err != nil {
			return err
		}
		m.s.renames = append(m.s.renames, rename{from, to})
		if replaces { // the file that it has replaced cannot be brought back
			m.s.renames = nil
		}
		renamed = m.s.renamed
		return nil
	})
	if renamed != nil {
		renamed(from, to)
	}
	return err
}

// WatchRenames has each Rename that succeeds call a function before it returns. That may use the Storage.
func (s *Storage) WatchRenames(renamed func(from, to string)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.renamed = renamed
}

// SyncFolder makes the renames into and out of a folder durable.
func (m *Mount) SyncFolder(path string) error {
	return m.cached(func() error {
		s := m.s
		if crash := s.crash; crash != nil && len(s.renames) > 0 {
			s.crash = nil
			close(m.revoked)
			s.changed.Broadcast()
			crash()
			return ErrRevoked
		}
		for i, r := range slices.Backward(s.renames) {
			if filepath.Dir(r.from) == path || filepath.Dir(r.to) == path {
				s.renames = s.renames[i+1:]
				break
			}
		}
		_, err := os.Stat(path)
		return err
	})
}

// CrashAfterRename revokes the next Mount that is about to make a rename durable, and calls crash, which must not wait or use the Storage.
// nil cancels that.
func (s *Storage) CrashAfterRename(crash func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.crash = crash
}

// undoRenames undoes the renames that a power cut loses, the newest first.
func (s *Storage) undoRenames(unsynced faults.Unsynced) error {
	lost := s.renames
	s.renames = nil
	if len(lost) == 0 {
		return nil
	}
	switch s.choose(unsynced) {
	case faults.UnsyncedKept:
		return nil
	case faults.UnsyncedTorn:
		lost = lost[s.random.IntN(len(lost)+1):]
	}
	for _, r := range slices.Backward(lost) {
		// Other changes to folders are durable at once, and so is every rename that one of them depends on.
		if exists(r.from) || !exists(r.to) || !exists(filepath.Dir(r.from)) {
			break
		}
		if err := os.Rename(r.to, r.from); err != nil {
			return err
		}
	}
	return nil
}

func exists(path string) bool {
	_, err := os.Lstat(path)
	return !errors.Is(err, fs.ErrNotExist)
}
