package storage

import "maps"

// FlipBit silently changes one byte of a file on the medium.
func (s *Storage) FlipBit(path string, at int64) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	f, err := s.file(path)
	if err != nil {
		return err
	}
	return f.flipBit(at)
}

func (f *file) flipBit(at int64) error {
	var b [1]byte
	if _, err := f.cache.ReadAt(b[:], at); err != nil {
		return err
	}
	b[0] ^= 1
	_, err := f.cache.WriteAt(b[:], at)
	return err
}

// MakeUnreadable makes reads of one byte of a file fail, until it is written or the power is cut.
func (s *Storage) MakeUnreadable(path string, at int64) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	f, err := s.file(path)
	if err == nil {
		f.unreadable[at] = true
	}
	return err
}

func (f *file) isReadable(at int64, size int) bool {
	for bad := range f.unreadable {
		if at <= bad && bad < at+int64(size) {
			return false
		}
	}
	return true
}

// reallocate is what a drive does with bad sectors that are written.
func (f *file) reallocate(at int64, size int) {
	maps.DeleteFunc(f.unreadable, func(bad int64, _ bool) bool { return at <= bad && bad < at+int64(size) })
}
