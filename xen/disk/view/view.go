// Package view shows a disk as it was at one instant, while writes to the disk go on.
//
//	writer ─► Preserve ─► the disk        the old data is copied to the spill file before it is overwritten
//	reader ◄─ ReadAt ◄─── the spill file if it has the chunk, and otherwise the disk
//	          WriteAt ──► the spill file  an optional overlay: the disk never sees these writes
//
// The disk's writers come first. If the old data cannot be saved, the view fails and their writes go ahead; they never wait for
// a reader. A view does not outlive its process: the spill file has no name, so nothing is left behind after a crash.
//
// A View owns its state, and all its methods may be called from any goroutine. It never writes to the disk.
package view

import (
	"errors"
	"fmt"
	"io"
	"sync"
	"sync/atomic"
	"time"
)

// Chunk is the unit in which old data is saved, in bytes.
const Chunk = 64 << 10

var (
	// ErrFull is wrapped when the spill file has reached its limit, or its file system is nearly full.
	ErrFull = errors.New("the snapshot's spill area is full")
	// ErrSlow is returned when the spill file did not take a write within Config.Timeout.
	ErrSlow = errors.New("the snapshot's spill area is too slow")
	// ErrClosed is returned after Close.
	ErrClosed = errors.New("the snapshot is closed")
)

// Config describes a view.
type Config struct {
	// Disk is read in whole chunks by Preserve, and as the caller asks by ReadAt. Size is its length in bytes.
	Disk io.ReaderAt
	Size int64
	// Folder is where the spill file is made.
	Folder string
	// Limit is the most that the spill file may hold, in bytes. 0: only Reserve limits it.
	Limit int64
	// Reserve is how many bytes the spill file leaves free in its file system.
	Reserve int64
	// Room returns how many bytes count as free there; nil: device.Room.
	Room func(folder string) (int64, error)
	// Timeout is the longest that a writer of the disk waits for one write to the spill file. 0: there is no limit.
	Timeout time.Duration
}

// View implements device.Device.
type View struct {
	cfg    Config
	spill  *spill
	failed chan struct{}

	created  time.Time
	lastRead atomic.Int64 // in nanoseconds since created

	mu       sync.Mutex
	err      error
	saved    bitmap                  // chunks that are read from the spill file
	released bitmap                  // chunks that will not be read again
	saving   map[int64]chan struct{} // chunks on their way to the spill file; the channel is closed when they are there
}

// New returns a view. Its instant is the one from which on every write to the disk is preceded by Preserve. Writes that began
// earlier must have ended before the first ReadAt or WriteAt.
func New(cfg Config) (*View, error) {
	spill, err := newSpill(&cfg)
	if err != nil {
		return nil, fmt.Errorf("create the snapshot's spill file: %w", err)
	}
	chunks := (cfg.Size + Chunk - 1) / Chunk
	return &View{
		cfg: cfg, spill: spill, failed: make(chan struct{}), created: time.Now(),
		saved: newBitmap(chunks), released: newBitmap(chunks), saving: map[int64]chan struct{}{},
	}, nil
}

// Use returns when the view was created, and when it was last read, or else created.
func (s *View) Use() (created, read time.Time) {
	return s.created, s.created.Add(time.Duration(s.lastRead.Load()))
}

// Preserve must be called before n bytes of the disk are written or discarded. It does nothing on a nil or failed view.
func (s *View) Preserve(at, n int64) {
	if s == nil {
		return
	}
	for chunk := at / Chunk; chunk*Chunk < min(at+n, s.cfg.Size) && s.Err() == nil; chunk++ {
		s.save(chunk)
	}
}

// Needs reports whether Preserve would have to save any of a range.
func (s *View) Needs(at, n int64) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	for chunk := at / Chunk; s.err == nil && chunk*Chunk < min(at+n, s.cfg.Size); chunk++ {
		if !s.saved.has(chunk) && !s.released.has(chunk) {
			return true
		}
	}
	return false
}

// save returns when a chunk is in the spill file, is not needed, or the view has failed.
func (s *View) save(chunk int64) {
	s.mu.Lock()
	done, begun := s.saving[chunk]
	needed := !s.saved.has(chunk) && !s.released.has(chunk)
	if needed && !begun {
		done = make(chan struct{})
		s.saving[chunk] = done
	}
	s.mu.Unlock()
	if !needed {
		return
	}
	if begun {
		<-done
		return
	}
	if err := s.copyToSpill(chunk); err != nil {
		s.Fail(err)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.saved.set(chunk)
	delete(s.saving, chunk)
	close(done)
}

func (s *View) copyToSpill(chunk int64) error {
	old := make([]byte, min(Chunk, s.cfg.Size-chunk*Chunk))
	if _, err := s.cfg.Disk.ReadAt(old, chunk*Chunk); err != nil {
		return fmt.Errorf("read the data that is about to be overwritten: %w", err)
	}
	return s.spill.save(chunk, old)
}

// ReadAt reads the view. It takes no lock that a writer needs: it reads the disk first, and then replaces the chunks that have been
// saved. A chunk that is not saved by then cannot have been overwritten.
func (s *View) ReadAt(b []byte, at int64) (int, error) {
	s.lastRead.Store(int64(time.Since(s.created)))
	if err := s.check(at, len(b)); err != nil {
		return 0, err
	}
	end := at + int64(len(b))
	var diskErr error
	if !s.allSaved(at, end) {
		_, diskErr = s.cfg.Disk.ReadAt(b, at)
	}
	var err error
	for from := at; from < end && err == nil; from = (from/Chunk + 1) * Chunk {
		to := min(end, (from/Chunk+1)*Chunk)
		if s.allSaved(from, to) {
			err = s.spill.read(b[from-at:to-at], from)
		} else {
			err = diskErr
		}
	}
	if failure := s.Err(); failure != nil { // writes have gone ahead without Preserve
		return 0, failure
	}
	if err != nil {
		return 0, err
	}
	return len(b), nil
}

// WriteAt writes to the overlay. Only ReadAt sees the data.
func (s *View) WriteAt(b []byte, at int64) (int, error) {
	if err := s.check(at, len(b)); err != nil {
		return 0, err
	}
	s.Preserve(at, int64(len(b)))
	if s.Err() == nil {
		if err := s.spill.write(b, at); err != nil {
			s.Fail(err)
		}
	}
	if err := s.Err(); err != nil {
		return 0, err
	}
	return len(b), nil
}

// Release says that a range will not be used again. The chunks that lie wholly in it are no longer saved, and their space is freed.
func (s *View) Release(at, n int64) {
	end := at + n
	if end >= s.cfg.Size {
		end = s.cfg.Size + Chunk - 1
	}
	for chunk := (at + Chunk - 1) / Chunk; chunk < end/Chunk; chunk++ {
		s.mu.Lock()
		saved := s.saved.has(chunk)
		s.released.set(chunk)
		s.mu.Unlock()
		if saved {
			s.spill.free(chunk)
		}
	}
}

// Untouched reports whether nothing in a range has been preserved or written, so that the view is what the disk had until now.
func (s *View) Untouched(at, n int64) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	for chunk := at / Chunk; chunk*Chunk < min(at+n, s.cfg.Size); chunk++ {
		if s.saved.has(chunk) {
			return false
		}
	}
	return s.err == nil
}

func (s *View) allSaved(at, end int64) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	for chunk := at / Chunk; chunk*Chunk < end; chunk++ {
		if !s.saved.has(chunk) {
			return false
		}
	}
	return true
}

// check returns why a range cannot be used.
func (s *View) check(at int64, n int) error {
	if at < 0 || at > s.cfg.Size-int64(n) {
		return fmt.Errorf("%d bytes at %d are outside the snapshot of %d bytes", n, at, s.cfg.Size)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	for chunk := at / Chunk; s.err == nil && chunk*Chunk < at+int64(n); chunk++ {
		if s.released.has(chunk) {
			return fmt.Errorf("the snapshot's data at byte %d was released", chunk*Chunk)
		}
	}
	return s.err
}

// Fail makes the view unusable. The first reason counts. It never waits, and does nothing on a nil view.
func (s *View) Fail(why error) {
	if s == nil {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.err == nil {
		s.err = why
		close(s.failed)
	}
}

// Err returns why the view has failed, or nil.
func (s *View) Err() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.err
}

// Failed returns a channel that is closed when the view fails or is closed. Its owner should close it then, to free the space.
func (s *View) Failed() <-chan struct{} { return s.failed }

// Spilled returns how many bytes the spill file holds.
func (s *View) Spilled() int64 { return s.spill.size() }

// Size returns Config.Size.
func (s *View) Size() int64 { return s.cfg.Size }

// Sync only reports whether the view has failed. The overlay does not survive a crash, so there is nothing to make durable.
func (s *View) Sync() error { return s.Err() }

// Close frees the spill file. The disk stays open.
func (s *View) Close() error {
	s.Fail(ErrClosed)
	return s.spill.close()
}

// bitmap is a set of chunks.
type bitmap []uint64

func newBitmap(n int64) bitmap    { return make(bitmap, (n+63)/64) }
func (b bitmap) has(i int64) bool { return b[i/64]&(1<<(i%64)) != 0 }
func (b bitmap) set(i int64)      { b[i/64] |= 1 << (i % 64) }
func (b bitmap) clear(i int64)    { b[i/64] &^= 1 << (i % 64) }
