package sums

import (
	"errors"
	"fmt"

	"holdfast/xen/disk/device"
)

// PageBlocks is how many blocks share a page of a table.
const PageBlocks = pageSums

// Stores reports whether the page of a block may take room in the table's file.
func (s *Sums) Stores(block int64) bool {
	if s.holes.flushOnce(s.d) != nil || !s.holes.findable {
		return false
	}
	s.holes.find(s.d, block/pageSums)
	return !s.holes.has(block / pageSums)
}

// Compact makes holes of the pages of n blocks from first on. Both are multiples of PageBlocks. The groups that are Blank stay so if the
// BlankMap has room for them, and all other sums become unknown. Nobody may write those sums meanwhile.
//
// The bits are durable before the pages go, so a crash loses no Blank.
func (s *Sums) Compact(first, n int64) error {
	s.syncing.Lock() // a Sync would clear the bits again
	defer s.syncing.Unlock()
	if s.failed {
		return errFailed
	}
	from, to := first/pageSums, (first+n)/pageSums
	for number := from; number < to; number++ {
		if err := s.withPage(number, s.copyToMap); err != nil {
			return err
		}
	}
	if s.blank != nil {
		if err := s.blank.sync(); err != nil {
			return err
		}
	}
	if err := device.Zero(s.d, from*pageSize, (to-from)*pageSize); err != nil {
		return fmt.Errorf("compact the block checksums: %w", err)
	}
	if err := s.d.Sync(); err != nil { // or the old sums could return, and override the bits
		s.failed = true
		return err
	}
	var err error
	for number := from; number < to; number++ {
		err = errors.Join(err, s.withPage(number, s.becomeHole))
	}
	return err
}

// copyToMap leaves a locked page unchanged in the table, and sets the bits of its groups that are Blank.
func (s *Sums) copyToMap(p *page) error {
	if err := s.write(p); err != nil || s.inHole(p) || !s.blank.covers(p.number) {
		return err
	}
	if err := s.load(p, false); err != nil {
		return err
	}
	var blank groupSet
	for group, part := range groupsOf(0, p.sums[:]) {
		if isBlank(part) {
			blank |= group
		}
	}
	s.blank.restore(p.number)
	s.blank.change(p.number, blank, ^blank)
	return nil
}

// becomeHole follows the durable erasure of a locked page.
func (s *Sums) becomeHole(p *page) error {
	s.blank.restore(p.number)
	s.holes.noteErased(p.number)
	s.cache.unload(p)
	return nil
}
