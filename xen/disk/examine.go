package disk

import (
	"slices"

	"holdfast/engine/model"
	"holdfast/xen/disk/sums"
)

// A restore from an image can look exactly like a power cut, and the write intent then misses the later writes on an outside disk. No
// resync comes to them, and the scrub may take weeks. So each extent of such a disk is compared with its checksums before it is first
// written to, and the blocks that they do not vouch for are saved. The daemon does not run during a restore, so that is needed only once
// for each start of it.

// ExamineBeforeWrites turns that on. It must follow SetSaver, and precede any write. It takes what it returned for the last opening in
// this process, or nil, and returns the extents that need no examination. That set belongs to the copy until it is closed.
func (c *Copy) ExamineBeforeWrites(examined model.Bitmap) model.Bitmap {
	if len(c.outside) == 0 {
		return nil
	}
	if len(examined) != len(c.blind) {
		examined = model.NewBitmap(int(c.head.Extents))
	}
	// Without valid checksums nothing hides a later write there. Either the guest runs on with it, or a resync saves it.
	examined.Union(c.blind)
	c.scrub.examined = examined
	return examined
}

// examine must precede a change to some blocks, which the caller has not taken. It fails if one of them has to be saved, and cannot be.
func (c *Copy) examine(s span) error {
	for x, last := c.extentsOf(s); x <= last; x++ {
		found, err := c.examineExtent(x)
		if len(found) > 0 {
			c.noteUnreadable(c.blocksOf(x)) // so that the scrubber comes to the extent now
		}
		changesOne := slices.ContainsFunc(found, func(v Version) bool { return s.has(v.At / sums.Block) })
		if err != nil && (len(found) == 0 || changesOne) { // else the next write tries again
			return err
		}
	}
	return nil
}

// examineExtent returns the blocks that it had to save, also if it could not.
func (c *Copy) examineExtent(x uint32) (found []Version, err error) {
	if !c.scrub.needsExamination(x) {
		return nil, nil
	}
	one := span{int64(x), int64(x)}
	c.examining.take(one)
	defer c.examining.release(one)
	sector, size := c.extent(x)
	at := int64(sector) * Sector
	if !c.scrub.needsExamination(x) || !c.saver.MayBeNewer(at) || c.Unallocated(x) {
		c.scrub.noteExamined(x)
		return nil, nil
	}
	// Data without a checksum is suspect only where all data had one.
	hasAllChecksums := c.scrub.isChecksummed(x)
	contradicted, others, err := c.unvouched(at, size, func(Version) bool { return true }, func(int64) bool { return hasAllChecksums })
	if found = slices.Concat(contradicted, others); len(found) > 0 {
		err = c.saver.SaveUnvouched(contradicted, others)
	}
	if err == nil {
		c.scrub.noteExamined(x)
	}
	return found, err
}

// SkipExamination is for an extent that is about to be replaced in full, by a caller that has saved the results of Unvouched.
func (c *Copy) SkipExamination(x uint32) { c.scrub.noteExamined(x) }

// mayStoreMissing is false while new checksums would hide a block that cannot be saved. That must not cost the VM its resync.
func (c *Copy) mayStoreMissing(r *extentRead) bool {
	if r.missing(c.maybeUnallocated) == nil {
		return true
	}
	_, err := c.examineExtent(r.extent)
	return err == nil
}

func (s *scrubProgress) needsExamination(x uint32) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.examined != nil && !s.examined.Has(x)
}

func (s *scrubProgress) noteExamined(x uint32) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.examined != nil {
		s.examined.Set(x)
	}
}

func (s *scrubProgress) isChecksummed(x uint32) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return !s.unchecksummed.Has(x)
}

// isExamined reports whether a write to some blocks need not read their extents first.
func (c *Copy) isExamined(s span) bool {
	for x, last := c.extentsOf(s); x <= last; x++ {
		if c.scrub.needsExamination(x) {
			return false
		}
	}
	return true
}
