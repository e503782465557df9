package storage

import "maps"

// rot is a bad sector of the medium. It outlasts a power cut, and shows only in what a Mount reads: the real file keeps its bytes and
// its timestamps, as it would on a real disk.
type rot struct {
	unreadable bool // otherwise its last bit is flipped
	rewritten  bool // but that is not flushed yet
}

// Rot makes the sector that has a byte of a file return wrong data or an error, until it is written durably.
func (s *Storage) Rot(path string, at int64, unreadable bool) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	f, err := s.file(path)
	if err == nil {
		f.rotten[sectorOf(at)] = rot{unreadable: unreadable}
	}
	return err
}

// IsRotten reports whether the sector that has a byte of a file is bad on the medium.
func (s *Storage) IsRotten(path string, at int64) (rotten bool) {
	s.withRot(path, at, func(*file, rot) { rotten = true })
	return rotten
}

// UndoSilentRot is UndoRot only for a sector that returns wrong data, and reports whether it was one.
func (s *Storage) UndoSilentRot(path string, at int64) (wasSilent bool) {
	s.withRot(path, at, func(f *file, r rot) {
		if wasSilent = !r.unreadable; wasSilent {
			delete(f.rotten, sectorOf(at))
		}
	})
	return wasSilent
}

// UndoRot makes a sector good again, as if its fault had been transient.
func (s *Storage) UndoRot(path string, at int64) {
	s.withRot(path, at, func(f *file, _ rot) { delete(f.rotten, sectorOf(at)) })
}

// withRot calls do if a file exists, and a sector of it is bad.
func (s *Storage) withRot(path string, at int64, do func(*file, rot)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if f, err := s.file(path); err == nil {
		if r, found := f.rotten[sectorOf(at)]; found {
			do(f, r)
		}
	}
}

func sectorOf(at int64) int64 { return at / sectorSize * sectorSize }

// rotIn returns the bad sectors that a read of a range meets, by offset.
func (f *file) rotIn(at, size int64) map[int64]rot {
	if len(f.rotten) == 0 {
		return nil
	}
	found := maps.Clone(f.rotten)
	maps.DeleteFunc(found, func(sector int64, r rot) bool { return r.rewritten || sector+sectorSize <= at || at+size <= sector })
	return found
}

// applyRot changes what was read from the real file into what the medium has, and reports whether that can be read.
func (f *file) applyRot(b []byte, at int64) (readable bool) {
	for sector, r := range f.rotIn(at, int64(len(b))) {
		if r.unreadable {
			clear(b)
			return false
		}
		if last := sector + sectorSize - 1 - at; last < int64(len(b)) {
			b[last] ^= 1
		}
	}
	return true
}

// markRewritten notes that the cache has other data for a sector, or has lost it.
func (f *file) markRewritten(sector int64, rewritten bool) {
	if r, found := f.rotten[sector]; found {
		r.rewritten = rewritten
		f.rotten[sector] = r
	}
}

// flush makes the cache durable.
func (f *file) flush() {
	clear(f.undo)
	maps.DeleteFunc(f.rotten, func(_ int64, r rot) bool { return r.rewritten })
}
