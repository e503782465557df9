// Package sums keeps a sum for each block of a disk's copy beside it. So a device which returns wrong data is found out.
package sums

import (
	"cmp"
	"container/list"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"slices"

	"holdfast/xen/base/iolock"
	"holdfast/xen/disk/device"
)

// Block is the number of bytes that share a sum. The last block of a disk may be shorter.
const Block = 4096

// Sum is what is known of a block. The zero value: nothing.
type Sum uint32

var table = crc32.MakeTable(crc32.Castagnoli)

// Of returns the sum of a block: CRC-32C, and 1 where that is 0.
func Of(block []byte) Sum { return Sum(max(1, crc32.Checksum(block, table))) }

const bytes = 4 // of a sum

// Bytes returns how much room the sums of a disk take.
func Bytes(size int64) int64 { return (size + Block - 1) / Block * bytes }

const (
	pageSums = 1024             // of a page: 4 MiB of the disk
	pageSize = pageSums * bytes // on the device
)

// page is a part of the sums in memory.
type page struct {
	table  *Sums
	number int64

	// These are guarded by Cache.mu.
	users             int           // goroutines that have it or wait for it
	changed           bool          // it was dirty when it was last released
	inLoaded, inClean *list.Element // in Sums.loaded and Cache.clean, or nil

	mu    iolock.Mutex   // held while the page is used, read from the device or written to it
	sums  *[pageSums]Sum // nil: not read yet
	dirty bool           // the device lacks some
}

// Sums are those of one copy. Pages of them are in memory, and go to the device when there are too many, or with Sync. Its methods may be called from
// several goroutines; what they do to one block is theirs to order.
//
// Random I/O on a large disk misses nearly every time, so a page that is being read or written delays only those who need that page.
type Sums struct {
	d     device.Device
	cache *Cache
	holes fileHoles
	blank *BlankMap // may be nil

	// These are guarded by Cache.mu.
	pages   map[int64]*page
	loaded  list.List // the pages that have their sums, the least recently used first
	changed int       // how many of those the device lacks
	closed  bool

	syncing iolock.Mutex // one Sync at a time, because the kernel reports a failed write to only one of them
	failed  bool         // some may never be durable; guarded by syncing
}

// UseBlankMap gives the table its map, which may be nil, and which it closes. It must precede any other use.
func (s *Sums) UseBlankMap(m *BlankMap) { s.blank = m }

// each calls do for the parts of some sums, from the block first on, that lie in one page. That is locked, and need not be loaded.
func (s *Sums) each(first int64, sums []Sum, do func(p *page, begin int, part []Sum) error) error {
	for len(sums) > 0 {
		begin := int(first % pageSums)
		part := sums[:min(pageSums-begin, len(sums))]
		if err := s.withPage(first/pageSums, func(p *page) error { return do(p, begin, part) }); err != nil {
			return err
		}
		first, sums = first+int64(len(part)), sums[len(part):]
	}
	return nil
}

// withPage calls do with a page locked.
func (s *Sums) withPage(number int64, do func(*page) error) error {
	_ = s.holes.flushOnce(s.d) // Sync reports it
	p, err := s.acquire(number)
	if err != nil {
		return err
	}
	defer s.release(p, false)
	return do(p)
}

// acquire returns a page, locked. It may not have been read yet.
func (s *Sums) acquire(number int64) (*page, error) {
	c := s.cache
	c.mu.Lock()
	if s.closed {
		c.mu.Unlock()
		return nil, errClosed
	}
	p := s.pages[number]
	if p == nil {
		p = &page{table: s, number: number}
		s.pages[number] = p
		c.pages++
	}
	p.users++
	c.mu.Unlock()
	p.mu.Lock()
	return p, nil
}

// release unlocks a page. If nobody else wants it, it leaves memory when it is empty, or on request. dropped reports that.
func (s *Sums) release(p *page, drop bool) (dropped bool) {
	defer p.mu.Unlock()
	c := s.cache
	c.mu.Lock()
	defer c.mu.Unlock()
	p.users--
	if dropped = p.users == 0 && (drop || p.sums == nil || s.closed); dropped {
		c.remove(p)
	} else if p.sums != nil {
		c.touch(p)
	}
	return dropped
}

// load gives a locked page its sums, unless it has them. replaced: the caller replaces all of them, so they need not be read.
func (s *Sums) load(p *page, replaced bool) error {
	if p.sums != nil {
		return nil
	}
	if err := s.evict(); err != nil {
		return err
	}
	sums := new([pageSums]Sum)
	if !replaced {
		if err := s.read(p.number, sums); err != nil {
			return err
		}
	}
	p.sums = sums
	return nil
}

// read fills a page of zeros from the device and the BlankMap.
func (s *Sums) read(number int64, sums *[pageSums]Sum) error {
	if !s.holes.has(number) {
		if err := ReadFrom(s.d, number*pageSums, sums[:s.room(number)/bytes]); err != nil {
			return err
		}
		if *sums == [pageSums]Sum{} {
			s.holes.find(s.d, number)
		}
	}
	s.blank.expand(number, sums[:])
	return nil
}

// ReadFrom is Read for a table that is not open and has no BlankMap.
func ReadFrom(d device.Device, first int64, sums []Sum) error {
	b := make([]byte, len(sums)*bytes)
	if _, err := d.ReadAt(b, first*bytes); err != nil {
		return fmt.Errorf("read the block checksums: %w", err)
	}
	for i := range sums {
		sums[i] = Sum(binary.LittleEndian.Uint32(b[bytes*i:]))
	}
	return nil
}

// evict makes room for one page if there are too many. The victim stays in the map until the device has it, or somebody could read an older one.
func (s *Sums) evict() error {
	for p := s.cache.victim(s); p != nil; p = s.cache.victim(s) {
		p.mu.Lock()
		err := s.write(p)
		if s.release(p, err == nil) || err != nil {
			return err
		}
	}
	return nil
}

// room returns how many bytes of a page the device has: the last one is shorter.
func (s *Sums) room(number int64) int64 { return min(pageSize, s.d.Size()-number*pageSize) }

// write writes a locked page, if the device lacks any of it.
func (s *Sums) write(p *page) error {
	if !p.dirty {
		return nil
	}
	b := make([]byte, 0, pageSize)
	for _, sum := range p.sums {
		b = binary.LittleEndian.AppendUint32(b, uint32(sum))
	}
	superseded, err := s.blank.beforeWrite(p.number, p.sums[:], s.holes.has(p.number))
	if err != nil {
		return err
	}
	s.holes.noteWrite(p.number)
	if _, err := s.d.WriteAt(b[:s.room(p.number)], p.number*pageSize); err != nil {
		return fmt.Errorf("write the block checksums: %w", err)
	}
	s.blank.supersede(p.number, superseded)
	p.dirty = false
	return nil
}

// Cached reports whether the sums of the blocks from first to last are in memory.
func (s *Sums) Cached(first, last int64) bool {
	s.cache.mu.Lock()
	defer s.cache.mu.Unlock()
	for number := first / pageSums; number <= last/pageSums; number++ {
		if p := s.pages[number]; p == nil || p.inLoaded == nil {
			return false
		}
	}
	return true
}

// Read returns the sums of the blocks from first on, as many as there is room for.
func (s *Sums) Read(first int64, sums []Sum) error {
	return s.each(first, sums, func(p *page, begin int, part []Sum) error {
		if s.inHole(p) {
			s.readHole(p, begin, part)
			return nil
		}
		if err := s.load(p, false); err != nil {
			return err
		}
		copy(part, p.sums[begin:])
		return nil
	})
}

// Write replaces the sums of the blocks from first on.
func (s *Sums) Write(first int64, sums []Sum) error {
	return s.each(first, sums, func(p *page, begin int, part []Sum) error {
		if s.writeHole(p, begin, part) {
			return nil
		}
		if err := s.load(p, len(part) == pageSums); err != nil {
			return err
		}
		copy(p.sums[begin:], part)
		p.dirty = true
		return nil
	})
}

// Raise is for a table of counters. It sets those from first to last to a value, unless they are higher.
func (s *Sums) Raise(first, last int64, value Sum) error {
	for number := first / pageSums; number <= last/pageSums; number++ {
		begin, end := max(first-number*pageSums, 0), min(last+1-number*pageSums, pageSums)
		if err := s.withPage(number, func(p *page) error {
			if err := s.load(p, false); err != nil {
				return err
			}
			for i := begin; i < end; i++ {
				if p.sums[i] < value {
					p.sums[i], p.dirty = value, true
				}
			}
			return nil
		}); err != nil {
			return err
		}
	}
	return nil
}

// errClosed is returned after Close.
var errClosed = fmt.Errorf("use the block checksums: %w", fs.ErrClosed)

// errFailed is why nothing is durable after a Sync that failed: the kernel tells of that once, and takes for written what is not.
var errFailed = errors.New("an earlier flush of the block checksums failed")

// Sync makes durable what was written before. Once that has failed it always does.
func (s *Sums) Sync() error {
	s.syncing.Lock()
	defer s.syncing.Unlock()
	if s.failed {
		return errFailed
	}
	if err := cmp.Or(s.holes.flushOnce(s.d), s.WriteOut()); err != nil {
		return err
	}
	return s.blank.syncAfter(func() error {
		err := s.d.Sync()
		s.failed = err != nil
		return err
	})
}

// WriteOut writes the pages that were changed before, without a sync. One that has left memory meanwhile was written first.
func (s *Sums) WriteOut() error {
	numbers, err := s.changedPages()
	if err != nil {
		return err
	}
	for _, number := range numbers {
		if err := s.withPage(number, s.write); err != nil {
			return err
		}
	}
	return s.blank.writeOut()
}

// changedPages returns the numbers of the pages that the device lacks, in its order.
func (s *Sums) changedPages() (numbers []int64, err error) {
	s.cache.mu.Lock()
	defer s.cache.mu.Unlock()
	if s.closed { // they were dropped
		return nil, errClosed
	}
	for number, p := range s.pages {
		if p.changed {
			numbers = append(numbers, number)
		}
	}
	slices.Sort(numbers)
	return numbers, nil
}

// Close leaves the cache to the other tables, and closes the device. What was not synced is lost.
func (s *Sums) Close() error {
	s.cache.mu.Lock()
	s.closed = true
	for _, p := range s.pages {
		if p.users == 0 {
			s.cache.remove(p)
		}
	}
	s.cache.mu.Unlock()
	return errors.Join(s.d.Close(), s.blank.Close())
}
