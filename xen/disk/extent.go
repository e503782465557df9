package disk

import (
	"errors"
	"fmt"
	"hash/crc64"
	"sync"

	"holdfast/engine/model"
	"holdfast/xen/disk/sums"
)

// extent returns where an extent begins and how many bytes it has: the last one ends with the disk.
func (c *Copy) extent(x uint32) (sector uint64, n int) {
	sector = uint64(x) * uint64(c.head.ExtentSectors)
	return sector, int(min(int64(c.head.ExtentSectors)*Sector, c.head.Size-int64(sector)*Sector))
}

// blocksOf returns the blocks of an extent.
func (c *Copy) blocksOf(x uint32) span {
	sector, n := c.extent(x)
	s, _, _ := c.span(int64(sector)*Sector, n)
	return s
}

// ReadExtent returns an extent as WriteExtent of another copy takes it: behind the data is which blocks are wrong, if there are any.
// Blocks without a checksum get one.
func (c *Copy) ReadExtent(x uint32) ([]byte, error) { return c.ReadExtentSince(x, 0) }

// ReadExtentSince is ReadExtent for KeepUntouched. It takes the state that the copy had when it was opened, or 0.
func (c *Copy) ReadExtentSince(x uint32, state uint64) ([]byte, error) {
	if err := c.recheckNeverSummed(c.blocksOf(x)); err != nil {
		return nil, err
	}
	r, err := c.readJudged(x)
	bad, ok := recordedDamage(err)
	if !ok {
		return r.data, err
	}
	if c.mayStoreMissing(r) {
		if _, err := c.storeMissing(r); err != nil {
			return r.data, err
		}
	}
	if bad == nil {
		return r.data, nil
	}
	wrong, err := c.share(bad, state)
	return append(r.data, wrong...), err
}

// sumTable is that of a CRC-64.
var sumTable = crc64.MakeTable(crc64.ECMA)

// SumExtent reads an extent from the medium and returns a sum of it. Both homes of a VM compare theirs, so it is made in the same way in all versions.
// sure: each block has a checksum.
func (c *Copy) SumExtent(x uint32) (sum uint64, sure bool, err error) {
	v, err := c.VerifyExtent(x)
	return v.Sum, v.Sure, err
}

// WriteExtent replaces an extent, durably, and has it in the change record. It takes the whole of it, and what ReadExtent has behind that. unsure: only
// those blocks are replaced that are bad, or have no checksum.
func (c *Copy) WriteExtent(x uint32, b []byte, unsure bool) error {
	sector, n := c.extent(x)
	if len(b) < n {
		return fmt.Errorf("extent %d came with %d bytes of %d", x, len(b), n)
	}
	s, _, _ := c.span(int64(sector)*Sector, n)
	wrong, err := shared(b[n:], s)
	if err != nil {
		return err
	}
	changed, err := c.beginResyncWrite(x)
	if err != nil {
		return err
	}
	if unsure { // what this copy has is as good as a part of a block
		for block := range wrong {
			wrong[block] = hole{}
		}
		err = came(b[:n], s, wrong, func(at int, part []byte) error { return c.fill(sector+uint64(at/Sector), part) })
	} else if err = c.adopt(s, wrong); err == nil {
		err = came(b[:n], s, wrong, func(at int, part []byte) error { return c.writeOrDiscard(sector+uint64(at/Sector), part, true) })
	}
	if err == nil && !unsure {
		c.scrub.noteChecksummed(x)
	}
	return errors.Join(err, changed())
}

// logChange puts an extent that a resync writes to into the write intent and the change record. wait returns when that is durable.
func (c *Copy) logChange(x uint32) (wait func() error) {
	changed := make(chan error, 1)
	c.intentLog.Intend(x, x, nil) // its sums are not durable before both copies forget that they differed
	c.intentLog.Change(x, func(err error) { changed <- err })
	return func() error { return <-changed }
}

// beginResyncWrite is logChange before a write. A copy with a table of changes waits for the log at once, because after a power cut
// only the write intent shows what that table has lost.
func (c *Copy) beginResyncWrite(x uint32) (wait func() error, err error) {
	wait = sync.OnceValue(c.logChange(x))
	if c.sums.changes.table.Load() != nil {
		err = wait()
	}
	return wait, err
}

// fill writes whole blocks that are bad, or have no checksum.
func (c *Copy) fill(sector uint64, b []byte) error {
	s, _, _ := c.span(int64(sector)*Sector, len(b))
	since, known := c.flusher.mark(), make([]sums.Sum, s.last-s.first+1)
	err := errors.Join(c.see(s), c.sums.Read(s.first, known))
	bad := c.holes.within(s)
	for i, sum := range known {
		_, isBad := bad[s.first+int64(i)]
		if at := i * sums.Block; (sum == 0 || isBad) && err == nil {
			err = c.Write(sector+uint64(at/Sector), b[at:min(len(b), at+sums.Block)], false)
		}
	}
	return errors.Join(err, c.syncRange(since, int64(sector)*Sector, int64(len(b))))
}

// Forget takes extents out of the write intent: both copies have them, durably. Their sums are durable before.
func (c *Copy) Forget(extents model.Bitmap) {
	c.intentLog.Forget(extents, func() error {
		if err := c.seeAll(extents); err != nil {
			return err
		}
		return c.sums.Sync()
	})
}

// seeAll clears the sums of those extents that are still blind.
func (c *Copy) seeAll(extents model.Bitmap) error {
	blocks := c.extentBlocks()
	for x, ok := extents.Next(0); ok; x, ok = extents.Next(x + 1) {
		if err := c.see(span{int64(x) * blocks, int64(x) * blocks}); err != nil {
			return err
		}
	}
	return nil
}
