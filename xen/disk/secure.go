package disk

import (
	"errors"
	"slices"

	"holdfast/engine/model"
	"holdfast/xen/base/iolock"
)

// After a crash, a block that does not match its checksum may merely have been written last. But an extent can stay in the write
// intent long after its last write, and for good if there is no second copy. So the log also says which of those extents are secured:
// their data and checksums are durable, and a write there first has to take that back.

// securedExtents is that state of a copy.
type securedExtents struct {
	logging iolock.Mutex // held while the log is written; before Copy.mu
	waits   int          // how many writes have waited for the log since SecureChecksums

	// These are guarded by Copy.mu.
	extents model.Bitmap // all that the log may call secured
	written model.Bitmap // the extents in which a write has begun since SecureChecksums
}

// SecureChecksums secures the extents that nobody has written to since the last call. It must not be called concurrently.
func (c *Copy) SecureChecksums() error {
	c.sums.recent.shrinkIfQuiet()
	s, idle := &c.secured, c.intentLog.State().Marked
	s.logging.Lock()
	s.waits = 0
	c.mu.Lock()
	idle.Subtract(c.blind)
	idle.Subtract(s.written)
	s.written.Reset()
	before := s.extents.Clone()
	c.mu.Unlock()
	s.logging.Unlock()
	for _, blocks := range c.busy.all() { // a stalled write may have begun before the last call
		for x, last := c.extentsOf(blocks); x <= last; x++ {
			idle.Clear(x)
		}
	}
	if slices.Equal(idle, before) {
		return nil
	}
	if err := errors.Join(c.CheckDurable(), c.sums.Sync()); err != nil {
		return err
	}
	s.logging.Lock()
	defer s.logging.Unlock()
	return c.logSecured(idle)
}

// beginWrite must precede a change to the content of blocks, which the caller has taken.
func (c *Copy) beginWrite(blocks span) error {
	c.touch(blocks)
	s := &c.secured
	first, last := c.extentsOf(blocks)
	c.mu.Lock()
	for x := first; x <= last; x++ {
		s.written.Set(x)
	}
	c.mu.Unlock()
	if !c.isSecured(blocks) {
		return nil
	}
	s.logging.Lock()
	defer s.logging.Unlock()
	if !c.isSecured(blocks) {
		return nil
	}
	// Every other wait doubles the region that is given up, so that even the busiest guest waits only a few dozen times.
	region := uint32(1) << min(s.waits/2, 30)
	s.waits++
	rest := s.extents.Clone()
	for x := first &^ (region - 1); x <= min(last|(region-1), c.head.Extents-1); x++ {
		rest.Clear(x)
	}
	return c.logSecured(rest)
}

func (c *Copy) isSecured(blocks span) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	for x, last := c.extentsOf(blocks); x <= last; x++ {
		if c.secured.extents.Has(x) {
			return true
		}
	}
	return false
}

// logInUse writes to the log that the copy is in use, and waits until that is durable.
func (c *Copy) logInUse() error {
	c.secured.logging.Lock()
	defer c.secured.logging.Unlock()
	return c.logSecured(c.secured.extents.Clone())
}

// logSecured replaces the secured extents, and leaves out those that have just been written to. The caller holds logging.
func (c *Copy) logSecured(extents model.Bitmap) (err error) {
	s := &c.secured
	c.mu.Lock()
	extents.Subtract(s.written)
	s.extents.Union(extents) // after an error the log may have either set
	c.mu.Unlock()
	if extents.Len() == 0 {
		err = c.intentLog.Begin()
	} else {
		others := model.NewBitmap(int(c.head.Extents))
		others.Fill(int(c.head.Extents))
		others.Subtract(extents)
		err = c.intentLog.Rest(others)
	}
	if err != nil {
		return err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	s.extents = extents
	return nil
}

func (c *Copy) extentsOf(s span) (first, last uint32) {
	blocks := c.extentBlocks()
	return uint32(s.first / blocks), min(uint32(s.last/blocks), c.head.Extents-1)
}
