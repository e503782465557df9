package disk

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"slices"
	"sync"
	"time"
)

const (
	// inMemory is how many bytes of a guest's held writes stay in memory. More than that goes to files without a name, and is gone with the daemon.
	inMemory = 64 << 20
	// spillBytes is about how much one of them takes. It is closed when nothing in it is held any more, so a guest that always writes needs no more and more room.
	spillBytes = 64 << 20
	// spillTime is how long it may take to write to one. Whoever wants that has more to do than this guest.
	spillTime  = 500 * time.Millisecond
	spillLooks = 5
)

// errSpill is returned while a file does not take data.
var errSpill = errors.New("the disk does not answer")

// spill keeps data until they are dropped.
type spill struct {
	inMemory   int    // 0: the constant
	spillBytes int64  // the same
	budget     Memory // nil: only inMemory bounds it

	writing sync.Mutex // by whoever writes to a file; after mu

	mu     sync.Mutex
	memory int
	files  []*spillFile // the last one takes data, the others wait until theirs are dropped
}

type spillFile struct {
	*os.File
	held int // so many parcels are in it
	end  int64
}

// parcel is data in a spill.
type parcel struct {
	data []byte
	file *spillFile // that has them instead
	at   int64
	n    int
}

func (s *spill) put(folder string, data []byte) (parcel, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.memory+len(data) <= cmp.Or(s.inMemory, inMemory) && (s.budget == nil || s.budget.Reserve(int64(cap(data)))) {
		s.memory += len(data)
		return parcel{data: data, n: len(data)}, nil
	}
	f, err := s.write(folder, data)
	if err != nil {
		return parcel{}, fmt.Errorf("buffer a guest's writes: %w", err)
	}
	p := parcel{file: f, at: f.end, n: len(data)}
	f.end += int64(len(data))
	f.held++
	return p, nil
}

// write writes behind what the newest file has, or gives up. Then the disk may still take the data, and nobody asks for them.
func (s *spill) write(folder string, data []byte) (*spillFile, error) {
	if !s.writing.TryLock() {
		return nil, errSpill
	}
	f, end := s.newest(), int64(0)
	if f != nil {
		end = f.end
	}
	type outcome struct {
		file *spillFile
		err  error
	}
	written := make(chan outcome, 1)
	go func() {
		file, err := f, error(nil)
		if file == nil {
			file, err = newSpillFile(folder)
		}
		if err == nil {
			_, err = file.WriteAt(data, end)
		}
		s.writing.Unlock() // before: the next one follows at once
		written <- outcome{file, err}
	}()
	for range spillLooks { // a host that stood still has written nothing meanwhile, so its time counts once only
		select {
		case o := <-written:
			if o.file != nil && f == nil {
				s.files = append(s.files, o.file)
			}
			return o.file, o.err
		case <-time.After(spillTime / spillLooks):
		}
	}
	if f == nil { // nobody will have the new one
		go func() {
			if o := <-written; o.file != nil {
				_ = o.file.Close()
			}
		}()
	}
	return nil, errSpill
}

// newest returns the file that takes data; nil: a new one has to.
func (s *spill) newest() *spillFile {
	if n := len(s.files); n > 0 && s.files[n-1].end < cmp.Or(s.spillBytes, spillBytes) {
		return s.files[n-1]
	}
	return nil
}

func newSpillFile(folder string) (*spillFile, error) {
	f, err := os.CreateTemp(folder, "held")
	if err != nil {
		return nil, err
	}
	if err := os.Remove(f.Name()); err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return &spillFile{File: f}, nil
}

// get returns the data, and may use b for them.
func (s *spill) get(p parcel, b []byte) ([]byte, error) {
	if p.file == nil {
		return p.data, nil
	}
	if cap(b) < p.n {
		b = make([]byte, p.n)
	}
	_, err := p.file.ReadAt(b[:p.n], p.at)
	return b[:p.n], err
}

func (s *spill) drop(p parcel) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if p.file == nil {
		s.memory -= p.n
		if s.budget != nil {
			s.budget.Release(int64(cap(p.data)))
		}
		return
	}
	f := p.file
	if f.held--; f.held > 0 {
		return
	}
	s.files = slices.DeleteFunc(s.files, func(one *spillFile) bool { return one == f })
	go func() { _ = f.Close() }() // it has nothing to lose, but the disk may not answer
}

// letGo closes the files in which nothing is held.
func (s *spill) letGo() (err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.files = slices.DeleteFunc(s.files, func(f *spillFile) bool {
		if f.held == 0 {
			err = errors.Join(err, f.Close())
		}
		return f.held == 0
	})
	return err
}

func (s *spill) close() (err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, f := range s.files {
		err = errors.Join(err, f.Close())
	}
	s.files = nil
	return err
}
