package view

import (
	"errors"
	"fmt"
	"os"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"holdfast/xen/disk/device"
)

// spill is a sparse file without a name, in which each chunk has the position that it has on the disk.
type spill struct {
	cfg  *Config
	file *os.File

	mu        sync.Mutex
	allocated bitmap
	used      int64 // bytes
}

func newSpill(cfg *Config) (*spill, error) {
	if cfg.Room == nil {
		cfg.Room = device.Room
	}
	file, err := os.OpenFile(cfg.Folder, os.O_RDWR|unix.O_TMPFILE, 0o600)
	if errors.Is(err, unix.EOPNOTSUPP) {
		if file, err = os.CreateTemp(cfg.Folder, ".spill-"); err == nil {
			_ = os.Remove(file.Name()) // at worst an empty file stays
		}
	}
	if err != nil {
		return nil, err
	}
	if err := file.Truncate(cfg.Size); err != nil {
		return nil, errors.Join(err, file.Close())
	}
	return &spill{cfg: cfg, file: file, allocated: newBitmap((cfg.Size + Chunk - 1) / Chunk)}, nil
}

// save writes the first data of a chunk, within the timeout. Zeros take no space.
func (s *spill) save(chunk int64, data []byte) error {
	if device.IsBlank(data) {
		return nil
	}
	if s.cfg.Timeout == 0 {
		return s.write(data, chunk*Chunk)
	}
	result := make(chan error, 1)
	go func() { result <- s.write(data, chunk*Chunk) }()
	select {
	case err := <-result:
		return err
	case <-time.After(s.cfg.Timeout):
		return ErrSlow
	}
}

func (s *spill) write(b []byte, at int64) error {
	if err := s.allocate(at, int64(len(b))); err != nil {
		return err
	}
	_, err := s.file.WriteAt(b, at)
	if errors.Is(err, unix.ENOSPC) || errors.Is(err, unix.EDQUOT) {
		return fmt.Errorf("%w: %s has no space left", ErrFull, s.cfg.Folder)
	}
	if err != nil {
		return fmt.Errorf("write to the snapshot's spill file: %w", err)
	}
	return nil
}

// allocate accounts for the chunks of a range, or returns why there is no room for them.
func (s *spill) allocate(at, n int64) error {
	s.mu.Lock()
	var more int64
	for chunk := at / Chunk; chunk*Chunk < at+n; chunk++ {
		if !s.allocated.has(chunk) {
			s.allocated.set(chunk)
			more += Chunk
		}
	}
	s.used += more
	used := s.used
	s.mu.Unlock()
	if more == 0 {
		return nil
	}
	if s.cfg.Limit > 0 && used > s.cfg.Limit {
		return fmt.Errorf("%w: it has reached its limit of %d MiB", ErrFull, s.cfg.Limit>>20)
	}
	free, err := s.cfg.Room(s.cfg.Folder)
	if err == nil && free-more < s.cfg.Reserve {
		err = fmt.Errorf("%w: %s has only %d MiB free that is not reserved for the VMs", ErrFull, s.cfg.Folder, free>>20)
	}
	return err
}

func (s *spill) read(b []byte, at int64) error {
	if _, err := s.file.ReadAt(b, at); err != nil {
		return fmt.Errorf("read the snapshot's spill file: %w", err)
	}
	return nil
}

// free gives the space of a chunk back. On a file system that cannot punch holes, the chunk goes on counting.
func (s *spill) free(chunk int64) {
	raw, err := s.file.SyscallConn()
	if err != nil {
		return
	}
	punched := false
	_ = raw.Control(func(fd uintptr) { // fails only after close
		punched = unix.Fallocate(int(fd), unix.FALLOC_FL_PUNCH_HOLE|unix.FALLOC_FL_KEEP_SIZE, chunk*Chunk, Chunk) == nil
	})
	s.mu.Lock()
	defer s.mu.Unlock()
	if punched && s.allocated.has(chunk) {
		s.allocated.clear(chunk)
		s.used -= Chunk
	}
}

func (s *spill) size() int64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.used
}

func (s *spill) close() error {
	if err := s.file.Close(); !errors.Is(err, os.ErrClosed) {
		return err
	}
	return nil
}
