// Package sums keeps a sum for each block of a disk's copy beside it. So a device which returns wrong data is found out.
package sums

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"sync/atomic"

	"holdfast/xen/disk/device"
	"holdfast/xen/internal/base/iolock"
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
	// most is how many pages are kept in memory: those of 8 GiB.
	most = 2048
)

// page is a part of the sums in memory.
type page struct {
	sums  [pageSums]Sum
	dirty bool // the device lacks some
}

// Sums are those of one copy. Pages of them are in memory, and go to the device when there are too many, or with Sync. Its methods may be called from
// several goroutines; what they do to one block is theirs to order.
type Sums struct {
	d     device.Device
	mu    iolock.Mutex // held while pages are read and written
	pages map[int64]*page

	failed atomic.Bool // some may never be durable
}

// New returns the sums on a device.
func New(d device.Device) *Sums { return &Sums{d: d, pages: map[int64]*page{}} }

// each calls do for the parts of pages in which n sums from first on are. It holds mu.
func (s *Sums) each(first int64, n int, do func(part []Sum, at int, p *page)) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	for at := 0; at < n; {
		p, err := s.page((first + int64(at)) / pageSums)
		if err != nil {
			return err
		}
		begin := int((first + int64(at)) % pageSums)
		part := p.sums[begin:min(pageSums, begin+n-at)]
		do(part, at, p)
		at += len(part)
	}
	return nil
}

// page returns a page, read if it is not in memory.
func (s *Sums) page(number int64) (*page, error) {
	if p := s.pages[number]; p != nil {
		return p, nil
	}
	for old, p := range s.pages { // whichever comes first
		if len(s.pages) < most {
			break
		}
		if err := s.write(old, p); err != nil {
			return nil, err
		}
		delete(s.pages, old)
	}
	var b [pageSize]byte
	if _, err := s.d.ReadAt(b[:s.room(number)], number*pageSize); err != nil {
		return nil, fmt.Errorf("read the block checksums: %w", err)
	}
	p := &page{}
	for i := range p.sums {
		p.sums[i] = Sum(binary.LittleEndian.Uint32(b[bytes*i:]))
	}
	s.pages[number] = p
	return p, nil
}

// room returns how many bytes of a page the device has: the last one is shorter.
func (s *Sums) room(number int64) int64 { return min(pageSize, s.d.Size()-number*pageSize) }

func (s *Sums) write(number int64, p *page) error {
	if !p.dirty {
		return nil
	}
	b := make([]byte, 0, pageSize)
	for _, sum := range p.sums {
		b = binary.LittleEndian.AppendUint32(b, uint32(sum))
	}
	if _, err := s.d.WriteAt(b[:s.room(number)], number*pageSize); err != nil {
		return fmt.Errorf("write the block checksums: %w", err)
	}
	p.dirty = false
	return nil
}

// Read returns the sums of the blocks from first on, as many as there is room for.
func (s *Sums) Read(first int64, sums []Sum) error {
	return s.each(first, len(sums), func(part []Sum, at int, _ *page) { copy(sums[at:], part) })
}

// Write replaces the sums of the blocks from first on.
func (s *Sums) Write(first int64, sums []Sum) error {
	return s.each(first, len(sums), func(part []Sum, at int, p *page) {
		copy(part, sums[at:])
		p.dirty = true
	})
}

// errFailed is why nothing is durable after a Sync that failed: the kernel tells of that once, and takes for written what is not.
var errFailed = errors.New("an earlier flush of the block checksums failed")

// Sync makes durable what was written before. Once that has failed it always does.
func (s *Sums) Sync() error {
	if s.failed.Load() {
		return errFailed
	}
	if err := s.writeAll(); err != nil {
		return err
	}
	err := s.d.Sync()
	if err != nil {
		s.failed.Store(true)
	}
	return err
}

func (s *Sums) writeAll() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	for number, p := range s.pages {
		if err := s.write(number, p); err != nil {
			return err
		}
	}
	return nil
}

// Close closes the device. What was not synced is lost.
func (s *Sums) Close() error { return s.d.Close() }
