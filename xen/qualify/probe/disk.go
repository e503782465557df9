package probe

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"path/filepath"
	"sync"

	"golang.org/x/sys/unix"
)

const (
	pageSize  = 4096
	filePages = 128
	// A request of more than 11 pages does not fit into a slot of the block ring, and uses an indirect descriptor.
	requestPages = 16
)

// verifiedFile is a part of a file, of which it knows what each page must hold.
type verifiedFile struct {
	mu   sync.Mutex // for request, verifyAll and writePages
	file interface {
		io.ReaderAt
		io.WriterAt
	}
	id       uint32
	versions [filePages]uint32 // how often each page was written
	buffer   []byte            // of requestPages, aligned for O_DIRECT
	expected [pageSize]byte
}

// openVerified fills its own part of a disk or file. It bypasses the page cache, so every read reaches the disk, and flushes each write.
func openVerified(path string, id int) (*verifiedFile, error) {
	file, err := os.OpenFile(path, os.O_RDWR|os.O_CREATE|unix.O_DIRECT|unix.O_DSYNC, 0o644)
	if err != nil {
		return nil, err
	}
	f := &verifiedFile{file: file, id: uint32(id)}
	f.buffer, err = mapMemory(requestPages * pageSize)
	for first := 0; first < filePages && err == nil; first += requestPages {
		err = f.write(first, requestPages)
	}
	if err != nil {
		return nil, errors.Join(err, file.Close())
	}
	return f, nil
}

// fill repeats a stamp over a page: the file, the page's number and its version.
func (f *verifiedFile) fill(page []byte, number int) {
	repeat(page, uint64(f.id)<<48|uint64(number)<<32|uint64(f.versions[number]))
}

// repeat fills a page with a word.
func repeat(page []byte, word uint64) {
	binary.BigEndian.PutUint64(page, word)
	for n := 8; n < pageSize; n *= 2 {
		copy(page[n:pageSize], page[:n])
	}
}

func (f *verifiedFile) offset(page int) int64 {
	return (int64(f.id)*filePages + int64(page)) * pageSize
}

func (f *verifiedFile) write(first, pages int) error {
	for i := range pages {
		f.versions[first+i]++
		f.fill(f.buffer[i*pageSize:], first+i)
	}
	_, err := f.file.WriteAt(f.buffer[:pages*pageSize], f.offset(first))
	return err
}

func (f *verifiedFile) verify(first, pages int) error {
	data := f.buffer[:pages*pageSize]
	clear(data) // a read that delivers nothing must not pass on what the last write left here
	if _, err := f.file.ReadAt(data, f.offset(first)); err != nil {
		return err
	}
	for i := range pages {
		f.fill(f.expected[:], first+i)
		if page := data[i*pageSize:][:pageSize]; !bytes.Equal(page, f.expected[:]) {
			return fmt.Errorf("the disk has lost a flushed write: page %d has %x ... %x instead of %x", int(f.id)*filePages+first+i, page[:8], page[pageSize-8:], f.expected[:8])
		}
	}
	return nil
}

func (f *verifiedFile) verifyAll() (err error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for first := 0; first < filePages && err == nil; first += requestPages {
		err = f.verify(first, requestPages)
	}
	return err
}

// request makes one random request, and reports whether it was a write.
func (f *verifiedFile) request() (wrote bool, err error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	pages := 1 + rand.IntN(requestPages)
	first := rand.IntN(filePages - pages + 1)
	if rand.IntN(3) == 0 {
		return true, f.write(first, pages)
	}
	return false, f.verify(first, pages)
}

// replaceFile replaces one of a few small files. That allocates and frees inodes and blocks, which gives fsck something to check.
func replaceFile(folder string) error {
	name := filepath.Join(folder, "new")
	if err := os.WriteFile(name, make([]byte, 1+rand.IntN(4*pageSize)), 0o644); err != nil {
		return err
	}
	return os.Rename(name, filepath.Join(folder, fmt.Sprint("small-", rand.IntN(32))))
}
