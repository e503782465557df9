package disk

import (
	"errors"
	"fmt"

	"holdfast/xen/disk/device"
	"holdfast/xen/disk/layout"
	"holdfast/xen/disk/sums"
)

// Discard makes count sectors read as zeros, and frees their space where the device can. In every other respect it is a write, so two copies that
// both did it are equal.
func (c *Copy) Discard(sector uint64, count uint32, durable bool) error {
	at := int64(sector) * Sector
	end := at + int64(count)*Sector
	if at < 0 || end > c.head.Size {
		return fmt.Errorf("discard %d sectors at %d: the disk has %d", count, sector, c.head.Size/Sector)
	}
	since := c.flusher.mark()
	first := min(end, (at+sums.Block-1)/sums.Block*sums.Block)
	last := max(first, end/sums.Block*sums.Block)
	for _, edge := range [][2]int64{{at, first}, {last, end}} { // the rest of a partial block keeps its data and its checksum
		if edge[0] < edge[1] {
			if err := c.Write(uint64(edge[0]/Sector), make([]byte, edge[1]-edge[0]), false); err != nil {
				return err
			}
		}
	}
	if first < last {
		if err := c.discardBlocks(first, last-first); err != nil {
			return err
		}
	}
	if !durable {
		return nil
	}
	return c.syncRange(since, at, end-at)
}

// discardBlocks discards whole blocks. Their checksums become unknown: a thin volume that does not zero new chunks shows old data in them once a
// neighbouring block is written, which is no fault of the disk.
func (c *Copy) discardBlocks(at, size int64) error {
	s, _, _ := c.span(at, int(size))
	if err := c.examine(s); err != nil {
		return err
	}
	c.busy.take(s)
	defer c.busy.release(s)
	if err := c.beginWrite(s); err != nil {
		return err
	}
	defer c.cleared.Add(1)
	since, found := c.flusher.mark(), c.holes.within(s)
	if c.durabilityCounter.samples.withdrawRange(at/Sector, size/Sector) {
		if err := c.storeWithdrawal(); err != nil {
			return err
		}
	}
	c.sums.recent.beginChange(s)
	err := device.Discard(c.data, at, size)
	c.sums.changes.note(s)
	if err != nil {
		return errors.Join(fmt.Errorf("discard on the disk: %w", err), c.clearSums(s.first, size/sums.Block))
	}
	if err := c.sums.Write(s.first, make([]sums.Sum, size/sums.Block)); err != nil || len(found) == 0 {
		return err
	}
	if err := c.syncRange(since, at, size); err != nil {
		return err
	}
	return c.patch(found, at, size)
}

// writeOrDiscard writes part of an extent. On a thin disk it discards zeros instead, so that a resync does not allocate the whole volume.
func (c *Copy) writeOrDiscard(sector uint64, b []byte, durable bool) error {
	at := int64(sector) * Sector
	for _, p := range c.thin {
		if p.At <= at && at+int64(len(b)) <= p.At+p.Room && device.IsBlank(b) {
			return c.Discard(sector, uint32(len(b)/Sector), durable)
		}
	}
	return c.Write(sector, b, durable)
}

// thinParts returns the parts of the space that lie on thin disks.
func (p Place) thinParts() (thin []layout.Part) {
	for _, part := range p.Parts {
		if p.Disks[part.Disk].Thin {
			thin = append(thin, part)
		}
	}
	return thin
}
