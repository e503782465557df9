package probe

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"sync"

	"golang.org/x/sys/unix"
)

// In each step of the load, so many pages are verified, and the first of them rewritten.
const stepPages = 16

func mapMemory(size int) ([]byte, error) {
	memory, err := unix.Mmap(-1, 0, size, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_PRIVATE|unix.MAP_ANONYMOUS)
	if err != nil {
		return nil, fmt.Errorf("allocating %d bytes: %w", size, err)
	}
	return memory, nil
}

// verifiedMemory has a stamp of its own in every word of each page. The first word adds the page's version, so that a rewrite is cheap
// to replicate, and still shows a page that a checkpoint has missed.
type verifiedMemory struct {
	mu       sync.Mutex
	pages    []byte
	versions []uint32
	next     int
}

func newVerifiedMemory(pages int) (*verifiedMemory, error) {
	memory, err := mapMemory(pages * pageSize)
	if err != nil {
		return nil, err
	}
	m := &verifiedMemory{pages: memory, versions: make([]uint32, pages)}
	for number := range pages {
		repeat(m.page(number), stampOf(number))
	}
	return m, nil
}

func stampOf(page int) uint64 { return 1<<63 | uint64(page)<<32 }

func (m *verifiedMemory) page(number int) []byte { return m.pages[number*pageSize:][:pageSize] }

func (m *verifiedMemory) verify(number int) error {
	page, stamp := m.page(number), stampOf(number)
	first, second := binary.BigEndian.Uint64(page), binary.BigEndian.Uint64(page[8:])
	switch {
	case second != stamp || first>>32 != stamp>>32 || !bytes.Equal(page[8:pageSize-8], page[16:]):
		return fmt.Errorf("a page of memory was corrupted: it has %x ... %x instead of %x", page[:16], page[pageSize-8:], stamp)
	case uint32(first) != m.versions[number]:
		return fmt.Errorf("a page of memory was left out of a checkpoint: it has version %d instead of %d", uint32(first), m.versions[number])
	}
	return nil
}

func (m *verifiedMemory) rewrite(number int) {
	m.versions[number]++
	binary.BigEndian.PutUint32(m.page(number)[4:], m.versions[number])
}

// visit verifies the next pages, and rewrites the first few of them.
func (m *verifiedMemory) visit(pages, rewritten int) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	for i := range pages {
		if err := m.verify(m.next); err != nil {
			return err
		}
		if i < rewritten {
			m.rewrite(m.next)
		}
		m.next = (m.next + 1) % len(m.versions)
	}
	return nil
}

func (m *verifiedMemory) step() error       { return m.visit(stepPages, 1) }
func (m *verifiedMemory) verifyAll() error  { return m.visit(len(m.versions), 0) }
func (m *verifiedMemory) rewriteAll() error { return m.visit(len(m.versions), len(m.versions)) }
