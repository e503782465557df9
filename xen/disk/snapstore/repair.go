package snapstore

import (
	"bytes"
	"cmp"
	"errors"
	"os"
	"slices"

	"holdfast/engine/planted"
	"holdfast/xen/disk/device"
	"holdfast/xen/disk/sums"
)

// findings are what is still wrong with a piece.
type findings struct {
	damaged, differing bool // as in Health
	postponed          bool // a block has no checksum, and cannot get one now
}

// repair gives the blocks of a piece their missing checksums, and repairs the bad ones. The error is that of writing them.
func (c *Checker) repair(span Span) (left findings, err error) {
	if int64(len(c.buffer)) < span.Size {
		c.buffer = make([]byte, span.Size)
	}
	data := c.buffer[:span.Size]
	blocks, sumsUnreadable := c.Survey(span, data)
	found := slices.Clone(blocks)
	if slices.ContainsFunc(blocks, BlockSums.unsummed) && !planted.On(planted.DaemonSkipsChecksums) {
		left = c.agreeOnSums(span, blocks)
	}
	var repaired []int
	for i, b := range blocks {
		switch block := BlockOf(data, i); {
		case !b.bad(), planted.On(planted.DaemonIgnoresDamage):
		case c.fetchBlock(span.Disk, block, span.Offset+int64(i)*sums.Block, b):
			sum := sums.Of(block)
			blocks[i], repaired = BlockSums{sum, sum}, append(repaired, i)
		default:
			left.damaged = true
		}
	}
	_ = c.completeDigests(span, data, blocks) // the snapshot is intact without them, and the scrub tries again
	wouldDropSums := sumsUnreadable != nil && left.damaged
	if wouldDropSums || slices.Equal(found, blocks) {
		return left, nil
	}
	if err := c.rewrite(span, data, blocks, repaired); err != nil {
		left.damaged, left.postponed = left.damaged || len(repaired) > 0, true
		return left, err
	}
	if len(repaired) > 0 { // a dying disk may take a write, and still not return it
		after, _ := c.Survey(span, data)
		left.damaged = slices.ContainsFunc(after, BlockSums.bad)
		c.Repaired += len(slices.DeleteFunc(repaired, func(i int) bool { return after[i].bad() }))
	}
	return left, nil
}

// agreeOnSums sets the checksums that blocks lack. It asks the other holders first, or else old damage would pass for data from now on.
func (c *Checker) agreeOnSums(span Span, blocks []BlockSums) (left findings) {
	var surveys [][]BlockSums
	for _, other := range c.Others {
		if survey, err := other.Survey(span); err == nil {
			surveys = append(surveys, survey)
		}
	}
	for i, b := range blocks {
		if !b.unsummed() {
			continue
		}
		var verified, stored sums.Sum
		var agrees, differs bool
		for _, survey := range surveys {
			theirs := survey[i]
			if theirs.verified() {
				verified = theirs.Stored
			}
			stored = cmp.Or(stored, theirs.Stored)
			agrees = agrees || theirs.Actual == b.Actual
			differs = differs || theirs.unsummed() && theirs.Actual != b.Actual
		}
		switch {
		case stored != 0:
			blocks[i].Stored = cmp.Or(verified, stored)
			if verified == 0 && agrees { // two hosts have the same data, so it is that checksum which has decayed
				blocks[i].Stored = b.Actual
			}
		case differs:
			left.differing = true
		case agrees || len(surveys) == len(c.Others):
			blocks[i].Stored = b.Actual
		default:
			left.postponed = true
		}
	}
	return left
}

// fetchBlock replaces the data of a bad block with that of any host which has it, and reports whether one does.
func (c *Checker) fetchBlock(disk int, block []byte, offset int64, ours BlockSums) bool {
	theirs := make([]byte, len(block))
	for _, other := range c.Others {
		if other.ReadAt(disk, theirs, offset) != nil {
			continue
		}
		onlySumDecayed := ours.Actual != 0 && bytes.Equal(theirs, block)
		if ours.Stored == 0 || ours.Stored == sums.Of(theirs) || onlySumDecayed {
			copy(block, theirs)
			return true
		}
	}
	var digest [1]sums.Sum
	if c.Find == nil || ours.Stored == 0 || c.readDigests(disk, offset/sums.Block, digest[:]) != nil {
		return false
	}
	if !identifies(digest[0], ours.Stored) { // the checksum alone may also fit data of another instant
		return false
	}
	found := c.Find(c.Disks[disk].Name, offset, ours.Stored, digest[0])
	if len(found) != len(block) {
		return false
	}
	copy(block, found)
	return true
}

// rewrite stores some blocks of a piece, and then all its checksums. Only bad blocks are written, so an interruption loses nothing.
func (s *Snapshot) rewrite(span Span, data []byte, blocks []BlockSums, repaired []int) error {
	store := s.record.store
	image, checksums, err := openPair(store.Path(&s.Manifest), s.Disks[span.Disk], store.openToRepair)
	if err != nil {
		return err
	}
	defer image.Close() // both are flushed below
	defer checksums.Close()
	for _, i := range repaired {
		if _, err := device.WriteExactly(image, BlockOf(data, i), span.Offset+int64(i)*sums.Block); err != nil {
			return err
		}
	}
	if len(repaired) > 0 {
		if err := image.Sync(); err != nil {
			return err
		}
	}
	page := make([]sums.Sum, PieceBlocks) // a whole one is written without being read, which may be impossible
	for i, b := range blocks {
		page[i] = b.Stored
	}
	table := sums.New(checksums)
	return errors.Join(table.Write(span.Offset/sums.Block, page), table.Sync())
}

// openToRepair opens a file for writing, although createSparse has made it read-only.
func (s *Store) openToRepair(path string, size int64) (device.Device, error) {
	d, err := s.files.Open(path, size)
	if !errors.Is(err, os.ErrPermission) || os.Chmod(path, 0o600) != nil {
		return d, err
	}
	d, err = s.files.Open(path, size)
	_ = os.Chmod(path, 0o400) // it only guards against mistakes
	return d, err
}
