package storage

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"holdfast/faults"
	"holdfast/sim/disk"
	"holdfast/xen/disk/device"
)

const (
	// sectorSize is what a disk writes atomically.
	sectorSize = 512
	// flushTime is how long a healthy disk takes to flush. Reads and writes are served from the cache and take no time.
	flushTime = 200 * time.Microsecond
	// snapshotOpenTime is how long it takes to open a snapshot's disk for writing. It stands for the time that a disk of a real size
	// takes to copy, in which the guest overwrites data that the copy has not reached.
	snapshotOpenTime = 40 * time.Millisecond
	// dataFile is the name of a copy's data in its folder, unless they are in the VM's image.
	dataFile = "data"
)

// file is a file of a disk copy. The real file stands for the page cache. The medium differs from it by the undo log.
type file struct {
	cache  *os.File // stays open until the power is off, so that no other file gets its inode
	info   fs.FileInfo
	vm     string
	data   bool             // it holds the guest's data, not the write-intent log, the checksums or an epoch
	undo   map[int64][]byte // the durable content of unflushed sectors, by offset
	dirty  map[int64]bool   // the pages that the next flush of a slow disk has to write
	holder *handle          // has it open; nil: nobody

	unreadable map[int64]bool // by offset
	rotten     map[int64]rot  // by the offset of the sector
}

// rollBack undoes the unflushed writes that a power cut loses. leavesHoles says that it also undoes their allocation.
func (f *file) rollBack(loss faults.Unsynced, random *rand.Rand, leavesHoles bool) error {
	for _, at := range slices.Sorted(maps.Keys(f.undo)) {
		if loss == faults.UnsyncedLost || loss == faults.UnsyncedTorn && random.IntN(2) == 0 {
			if _, err := f.cache.WriteAt(f.undo[at], at); err != nil {
				return err
			}
			f.markRewritten(at, false)
			if leavesHoles {
				if err := f.freeZeros(at, sectorSize); err != nil {
					return err
				}
			}
		}
	}
	f.flush()
	return nil
}

// write writes to the cache, and keeps the durable content of the sectors that it touches.
func (f *file) write(b []byte, at int64) (int, error) {
	first, end := at/sectorSize*sectorSize, (at+int64(len(b))+sectorSize-1)/sectorSize*sectorSize
	old := make([]byte, end-first)
	n, err := f.cache.ReadAt(old, first)
	if err != nil && err != io.EOF { // a file need not end with a whole sector
		return 0, err
	}
	for sector := range slices.Chunk(old[:n], sectorSize) {
		if f.undo[first] == nil {
			f.undo[first] = sector
		}
		f.markRewritten(first, true)
		first += sectorSize
	}
	f.reallocate(at, len(b))
	return f.cache.WriteAt(b, at)
}

// file returns the file at a path, whatever name it had when it was last opened.
func (s *Storage) file(path string) (*file, error) {
	info, err := os.Stat(path)
	if err != nil {
		return nil, err
	}
	if i := slices.IndexFunc(s.files, func(f *file) bool { return os.SameFile(f.info, info) }); i >= 0 {
		s.files[i].info = info
		return s.files[i], nil
	}
	cache, err := os.OpenFile(path, os.O_RDWR, 0)
	if errors.Is(err, fs.ErrPermission) && os.Chmod(path, 0o600) == nil { // a snapshot is read-only, except for root
		cache, err = os.OpenFile(path, os.O_RDWR, 0)
		err = errors.Join(err, os.Chmod(path, info.Mode()))
	}
	if err != nil {
		return nil, err
	}
	f := &file{cache: cache, info: info, undo: map[int64][]byte{}, unreadable: map[int64]bool{}, rotten: map[int64]rot{}}
	f.vm, f.data = s.owner(path)
	s.files = append(s.files, f)
	return f, nil
}

// owner returns the VM to whose copy a path belongs, and whether it has the guest's data.
func (s *Storage) owner(path string) (vm string, data bool) {
	name := filepath.Base(path)
	if path == s.image(name) {
		return name, true
	}
	folder := filepath.Base(filepath.Dir(path))
	if s.inSnapshot(path) {
		return folder[:max(0, strings.LastIndex(folder, "-"))], filepath.Ext(name) == ".raw"
	}
	return folder, name == dataFile
}

func (s *Storage) inSnapshot(path string) bool {
	return filepath.Dir(filepath.Dir(path)) == s.Snapshots()
}

// dataOf returns the file with the data of this member's copy of a VM's disk.
func (s *Storage) dataOf(vm string) (*file, error) {
	if f, err := s.file(filepath.Join(s.Copies(), vm, dataFile)); !errors.Is(err, fs.ErrNotExist) {
		return f, err
	}
	return s.file(s.image(vm))
}

// Has reports whether the member has a copy of a VM's disk.
func (s *Storage) Has(vm string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	_, err := s.dataOf(vm)
	return err == nil
}

// Content returns what the member's copy of a VM's disk holds, whether it is durable or not.
func (s *Storage) Content(vm string) ([]byte, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	f, err := s.dataOf(vm)
	if err != nil {
		return nil, err
	}
	data := make([]byte, f.info.Size())
	_, err = f.cache.ReadAt(data, 0)
	return data, err
}

// Durable returns what a file would hold after a power cut that loses all unflushed writes.
func (s *Storage) Durable(path string) ([]byte, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	f, err := s.file(path)
	if err != nil {
		return nil, err
	}
	data := make([]byte, f.info.Size())
	_, err = f.cache.ReadAt(data, 0)
	for at, sector := range f.undo {
		copy(data[min(at, int64(len(data))):], sector)
	}
	return data, err
}

// Overwrite writes to a file and flushes it, as dd does from dom0. It creates or extends the file, and refuses one that a daemon has open.
func (s *Storage) Overwrite(path string, data []byte, at int64) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if err := createSparse(path, 0); err != nil && !errors.Is(err, fs.ErrExist) {
		return err
	}
	f, err := s.file(path)
	if err != nil {
		return err
	}
	if f.holder != nil && !f.holder.m.isRevoked() {
		return device.ErrInUse
	}
	if _, err := f.write(data, at); err != nil {
		return err
	}
	f.flush()
	// In virtual time the last write may have been within the same tick of the kernel's clock.
	return os.Chtimes(path, time.Time{}, f.info.ModTime().Add(time.Second))
}

// Corrupt silently flips a bit in the first sector of a copy, which every guest reads when it boots, in the last one, and in a few others.
func (s *Storage) Corrupt(vm string) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	f, err := s.dataOf(vm)
	if err != nil {
		return fmt.Errorf("corrupt the copy of %s: %w", vm, err)
	}
	size := f.info.Size()
	for _, at := range []int64{0, size - 1, s.random.Int64N(size), s.random.Int64N(size), s.random.Int64N(size)} {
		if err := f.flipBit(at); err != nil {
			return err
		}
	}
	return nil
}

func createSparse(path string, size int64) error {
	f, err := os.OpenFile(path, os.O_RDWR|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return err
	}
	return errors.Join(f.Truncate(size), f.Close())
}

// Create implements device.Opener.
func (m *Mount) Create(path string, size int64) (device.Device, error) {
	err := m.cached(func() error {
		if _, err := os.Stat(path); err == nil {
			return nil
		}
		if vm, _ := m.s.owner(path); m.s.healthOf(vm).Full {
			return syscall.ENOSPC
		}
		return createSparse(path, size)
	})
	if err != nil {
		return nil, fmt.Errorf("create %s: %w", path, err)
	}
	return m.Open(path, size)
}

// Open implements device.Opener.
func (m *Mount) Open(path string, size int64) (device.Device, error) {
	if _, data := m.s.owner(path); data && m.s.inSnapshot(path) {
		time.Sleep(snapshotOpenTime)
	}
	return m.open(&handle{m: m}, path, size)
}

// OpenReadOnly is like device.ReadOnly, but its reads meet the disk's faults.
func (m *Mount) OpenReadOnly(path string, size int64) (device.Device, error) {
	return m.open(&handle{m: m, readOnly: true}, path, size)
}

// WatchOpens has each opening that succeeds call a function before it returns. That may use the Storage.
func (s *Storage) WatchOpens(opened func(path string)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.opened = opened
}

func (m *Mount) open(h *handle, path string, size int64) (device.Device, error) {
	var opened func(path string)
	err := m.cached(func() (err error) {
		if h.file, err = m.s.file(path); err != nil {
			return err
		}
		if other := h.file.holder; other != nil && !other.m.isRevoked() && !h.readOnly {
			return device.ErrInUse
		}
		if h.size = h.file.info.Size(); h.size < size {
			return device.ErrSize
		}
		if !h.readOnly {
			h.file.holder = h
		}
		opened = m.s.opened
		return nil
	})
	if err != nil {
		return nil, fmt.Errorf("open %s: %w", path, err)
	}
	if opened != nil {
		opened(path)
	}
	return h, nil
}

// handle is an open file. Lasting errors and hangs hit all files of a copy. Counted errors and delays hit only its data, because scripts count
// the requests of the guest.
type handle struct {
	m    *Mount
	file *file
	size int64

	pacer device.Pacer // as in a real device

	readOnly, closed bool
}

func (h *handle) isOpen() bool { return h.file.holder == h || h.readOnly && !h.closed }

// checkWrite returns why a range of the file cannot be written.
func (h *handle) checkWrite(health *disk.Health, at, end int64) error {
	switch {
	case h.readOnly:
		return syscall.EBADF
	case health.Full || end > h.size:
		return syscall.ENOSPC
	}
	return h.m.s.checkSpace(h.file, at, end)
}

// do does one operation, unless the disk fails it.
func (h *handle) do(latency time.Duration, delay func(*disk.Health) time.Duration, works func(*disk.Health) bool, op func(*disk.Health) error) error {
	begin := func(health *disk.Health) time.Duration {
		if h.file.data {
			return latency + delay(health)
		}
		return latency
	}
	return h.m.access(h.file.vm, begin, func(health *disk.Health) error {
		if !h.file.data {
			health = &disk.Health{FailReads: min(health.FailReads, 0), FailWrites: min(health.FailWrites, 0), Full: health.Full, IgnoreFlush: health.IgnoreFlush}
		}
		switch {
		case !h.isOpen():
			return fs.ErrClosed
		case !works(health):
			return syscall.EIO
		}
		return op(health)
	})
}

func (h *handle) ReadAt(b []byte, at int64) (n int, err error) {
	h.pacer.BeginRead()
	defer h.pacer.EndRead()
	err = h.do(0, (*disk.Health).ReadDelay, (*disk.Health).Read, func(*disk.Health) (err error) {
		if !h.file.isReadable(at, len(b)) {
			return syscall.EIO
		}
		n, err = h.file.cache.ReadAt(b, at)
		if !h.file.applyRot(b[:n], at) {
			n, err = 0, syscall.EIO
		}
		return err
	})
	return n, err
}

func (h *handle) WriteAt(b []byte, at int64) (n int, err error) {
	if err := h.pacer.BeginWrite(); err != nil {
		return 0, err
	}
	defer func() { h.pacer.EndWrite(h, at, int64(n)) }()
	err = h.do(0, (*disk.Health).WriteDelay, (*disk.Health).Flush, func(health *disk.Health) (err error) {
		if err := h.checkWrite(health, at, at+int64(len(b))); err != nil {
			return err
		}
		n, err = h.file.write(b, at)
		h.m.s.markDirty(h.file, at, n)
		return err
	})
	return n, err
}

func (h *handle) Sync() error { return h.pacer.Sync(h) }

// Flush implements device.Medium.
func (h *handle) Flush() error {
	if err := h.writeBack(); err != nil {
		return err
	}
	return h.do(flushTime, (*disk.Health).ReadDelay, (*disk.Health).Flush, func(health *disk.Health) error {
		if !health.IgnoreFlush {
			h.file.flush()
		}
		return nil
	})
}

func (h *handle) Size() int64 { return h.size }

func (h *handle) Close() error {
	h.m.s.mu.Lock()
	defer h.m.s.mu.Unlock()
	h.closed = true
	if h.file.holder == h {
		h.file.holder = nil
	}
	return nil
}
