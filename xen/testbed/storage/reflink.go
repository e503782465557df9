package storage

import (
	"errors"
	"io/fs"
	"path/filepath"
	"syscall"

	"holdfast/sim/disk"
	"holdfast/xen/disk/device"
)

// Reflinks says which of a member's files can share blocks.
type Reflinks int

const (
	NoReflinks         Reflinks = iota // as on ext4
	ReflinksInCopies                   // the volumes are block devices, or on another file system
	ReflinksEverywhere                 // the volumes are files beside the copies
)

// SetReflinks chooses the member's file system. New disks have NoReflinks.
func (s *Storage) SetReflinks(r Reflinks) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.reflinks = r
}

// Clones returns how many ranges were reflinked.
func (s *Storage) Clones() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.clones
}

func (s *Storage) canReflink(path string) bool {
	isVolume := path == s.image(filepath.Base(path))
	return s.reflinks == ReflinksEverywhere || s.reflinks == ReflinksInCopies && !isVolume
}

// CanClone implements device.CanClone.
func (m *Mount) CanClone(path, folder string) bool {
	m.s.mu.Lock()
	defer m.s.mu.Unlock()
	return exists(path) && m.s.canReflink(path) && m.s.canReflink(folder)
}

// CloneFrom implements device.Clone. It is a write that takes the source's bytes at one moment. Since it does not read the medium, it
// passes bad sectors on.
func (h *handle) CloneFrom(from device.Device, toAt, fromAt, size int64) error {
	source, err := h.cloneSource(from)
	if err != nil {
		return err
	}
	return h.do(0, (*disk.Health).WriteDelay, (*disk.Health).Flush, func(health *disk.Health) error {
		if err := h.checkWrite(health, toAt, toAt+size); err != nil {
			return err
		}
		data := make([]byte, size)
		if _, err := source.cache.ReadAt(data, fromAt); err != nil {
			return syscall.EINVAL
		}
		if _, err := h.file.write(data, toAt); err != nil {
			return err
		}
		for bad := range source.unreadable {
			if fromAt <= bad && bad < fromAt+size {
				h.file.unreadable[toAt+bad-fromAt] = true
			}
		}
		for sector, r := range source.rotIn(fromAt, size) {
			h.file.rotten[toAt+sector-fromAt] = r
		}
		h.m.s.clones++
		if h.m.s.showsHoles(h.file) {
			return h.file.freeZeros(toAt, size)
		}
		return nil
	})
}

// cloneSource returns the file behind a device, or errors.ErrUnsupported if it cannot share blocks with this one.
func (h *handle) cloneSource(from device.Device) (source *file, err error) {
	s := h.m.s
	err = h.m.cached(func() (err error) {
		switch from := from.(type) {
		case *handle:
			if !from.isOpen() {
				return fs.ErrClosed
			}
			source = from.file
		case interface{ Name() string }: // of device.ReadOnly
			if source, err = s.file(from.Name()); err != nil {
				return err
			}
		}
		if source == nil || !s.canReflink(source.cache.Name()) || !s.canReflink(h.file.cache.Name()) {
			return errors.ErrUnsupported
		}
		return nil
	})
	return source, err
}
