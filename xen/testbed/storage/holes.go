package storage

import (
	"errors"
	"io"
	"math"
	"path/filepath"
	"syscall"

	"golang.org/x/sys/unix"

	"holdfast/xen/disk/device"
)

// ShowHoles makes the member's files tell where they have no data, as ext4 and XFS do. A power cut and a reflink then leave holes too.
// volumes says whether that includes the volumes, which otherwise stand for block devices.
func (s *Storage) ShowHoles(volumes bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.holesInCopies, s.holesInVolumes = true, volumes
}

func (s *Storage) showsHoles(f *file) bool {
	if path := f.cache.Name(); path == s.image(filepath.Base(path)) {
		return s.holesInVolumes
	}
	return s.holesInCopies
}

// NextData implements device.NextData. A bad sector counts as data, because only one that is allocated can go bad.
func (h *handle) NextData(at int64) int64 {
	s, f := h.m.s, h.file
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.showsHoles(f) || !h.isOpen() || h.m.isRevoked() {
		return at
	}
	next, err := f.cache.Seek(at, unix.SEEK_DATA)
	if errors.Is(err, syscall.ENXIO) {
		next = math.MaxInt64
	} else if err != nil {
		return at
	}
	for sector := range f.rotten {
		if sector+sectorSize > at {
			next = min(next, max(at, sector))
		}
	}
	for bad := range f.unreadable {
		if bad >= at {
			next = min(next, bad)
		}
	}
	return next
}

// freeZeros turns the blocks that a range touches into holes, if they have only zeros.
func (f *file) freeZeros(at, size int64) error {
	block := make([]byte, allocationUnit)
	for begin := at / allocationUnit * allocationUnit; begin < at+size; begin += allocationUnit {
		n, err := f.cache.ReadAt(block, begin)
		if err != nil && err != io.EOF { // a file need not end with a whole block
			return err
		}
		if !device.IsBlank(block[:n]) {
			continue
		}
		if err := unix.Fallocate(int(f.cache.Fd()), unix.FALLOC_FL_PUNCH_HOLE|unix.FALLOC_FL_KEEP_SIZE, begin, allocationUnit); err != nil {
			return err
		}
	}
	return nil
}
