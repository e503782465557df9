package disk

import (
	"bytes"
	"fmt"
	"maps"
	"math"
	"slices"

	"holdfast/xen/disk/device"
	"holdfast/xen/disk/sums"
)

// BadBlock is a block that is known to be wrong or unreadable.
type BadBlock struct {
	// Number counts in units of sums.Block.
	Number int64 `json:"number"`
	// Sum is the checksum of the data that belongs there.
	Sum sums.Sum `json:"sum"`
	// Digest is a second hash of that data, or 0.
	Digest sums.Sum `json:"digest,omitempty"`
	// Shared says that a resync has met it, so the other copy may lack it too.
	Shared bool `json:"-"`
	// MayBeNewer says that the source of that resync may have a write there which is newer than Sum.
	MayBeNewer bool `json:"-"`
	// Written has a bit for each sector that was written since. A repair leaves those alone.
	Written uint8 `json:"-"`
}

// Matches reports whether data is what belongs in the block, even if it comes from an outdated copy.
func (b BadBlock) Matches(data []byte) bool { return hole{Sum: b.Sum, Digest: b.Digest}.matches(data) }

// MayBe reports whether data could belong in the block, although nothing proves that. Zeros do not count.
func (b BadBlock) MayBe(data []byte) bool {
	outdated := b.Sum != untold && b.Sum != sums.Of(data)
	return !outdated && !b.Matches(data) && !device.IsBlank(data)
}

func (h hole) matches(data []byte) bool {
	switch {
	case h.Sum == untold || sums.Of(data) != h.Sum:
		return false
	case h.Digest != 0:
		return digestOf(h.Sum, data) == h.Digest
	case h.Sum == blankSum: // a hole gets no digests
		return device.IsBlank(data)
	}
	return !SelfChecking(data) // it went bad before it had a digest
}

// SelfChecking reports whether a block, or an aligned part of it, is known to end in its own CRC-32C, as some of ext4's metadata does.
// All versions of such data have the same checksum, so only a digest can tell an outdated one.
func SelfChecking(block []byte) bool {
	// The CRC of any data that its CRC follows, if that is stored with or without the final inversion.
	const residue, uninvertedResidue = 0x48674bc7, 0xffffffff
	for size := Sector; size <= sums.Block; size *= 2 {
		for part := range slices.Chunk(block, size) {
			if sum := sums.Of(part); sum == residue || sum == uninvertedResidue {
				return true
			}
		}
	}
	// The CRC of a node of ext4's extent tree has a seed that is not in the block, so only the magic number shows it.
	return bytes.HasPrefix(block, []byte{0x0a, 0xf3})
}

// BadBlocks describes the blocks that Wrong returns. It may have to wait for a device.
func (c *Copy) BadBlocks() (bad []BadBlock) {
	holes := c.holes.within(span{0, math.MaxInt64})
	for _, number := range slices.Sorted(maps.Keys(holes)) {
		one := holes[number]
		bad = append(bad, BadBlock{number, one.Sum, one.Digest, one.Shared, one.MayBeNewer, one.Written})
	}
	return bad
}

// BadBlocks is Copy.Wrong for a closed copy.
func (p Place) BadBlocks() ([]int64, error) {
	head, err := p.present()
	if err != nil {
		return nil, err
	}
	var h holes
	err = h.load(p, &head, false)
	return slices.Sorted(maps.Keys(h.of)), err
}

func (c *Copy) blockBuffer(number int64) []byte {
	return make([]byte, min(sums.Block, c.head.Size-number*sums.Block))
}

// Recheck reads a bad block from the medium again, and takes it off the list if it is intact. The error may have been transient, or
// the read of a single sector may have repaired the only bad one.
func (c *Copy) Recheck(number int64) error {
	s, data := span{number, number}, c.blockBuffer(number)
	before, bad := c.holes.within(s)[number]
	neverSummed := before.isNeverSummed()
	isIntact := func() bool {
		return readMedium(c.data, data, number*sums.Block) == nil && (neverSummed || before.Sum != untold && sums.Of(data) == before.Sum)
	}
	if !bad || !isIntact() { // that can take seconds, for which the guest must not wait
		return nil
	}
	if err := c.sync(); err != nil { // the data may be that of a repair which was killed before its flush
		return err
	}
	c.busy.take(s)
	defer c.busy.release(s)
	switch {
	case c.holes.within(s)[number] != before || !isIntact():
		return nil
	case neverSummed:
		c.cleared.Add(1)
		return c.unlist(number, 0, nil)
	}
	return c.unlist(number, before.Sum, data)
}

// isNeverSummed reports whether the device could not read a block that had no checksum, and nothing has happened to it since.
func (h hole) isNeverSummed() bool { return h == hole{Sum: untold, Unread: true} }

// recheckNeverSummed precedes the copying of some blocks, because nothing can show later that such a block is intact. It stops at the first
// that is still unreadable, because each failure takes seconds.
func (c *Copy) recheckNeverSummed(s span) error {
	holes := c.holes.within(s)
	for _, number := range slices.Sorted(maps.Keys(holes)) {
		if !holes[number].isNeverSummed() {
			continue
		}
		if err := c.Recheck(number); err != nil || len(c.holes.within(span{number, number})) > 0 {
			return err
		}
	}
	return nil
}

// Repair writes data to a bad block if it Matches, and does nothing otherwise. Sectors that the guest has written since stay. The
// content of the disk does not change, so this needs no write intent.
func (c *Copy) Repair(number int64, data []byte) error {
	s, at := span{number, number}, number*sums.Block
	c.busy.take(s)
	defer c.busy.release(s)
	one, bad := c.holes.within(s)[number]
	if !bad || !one.matches(data) {
		return nil
	}
	merged := c.blockBuffer(number)
	if len(data) != len(merged) {
		return nil
	}
	if one.Written != 0 {
		if _, err := c.data.ReadAt(merged, at); err != nil {
			return fmt.Errorf("read the disk: %w", err)
		}
	}
	for i := range len(merged) / Sector {
		if one.Written>>i&1 == 0 {
			copy(merged[i*Sector:][:Sector], data[i*Sector:])
		}
	}
	since := c.flusher.mark()
	if err := c.put(at/Sector, merged, false); err != nil {
		return fmt.Errorf("write to the disk: %w", err)
	}
	if err := c.syncAll(since, false); err != nil {
		return err
	}
	return c.unlist(number, sums.Of(merged), merged)
}

// unlist ends a hole, whose block the caller has taken. The checksum is durable first, because the extent need not be in the write intent.
func (c *Copy) unlist(number int64, sum sums.Sum, data []byte) error {
	if err := c.see(span{number, number}); err != nil {
		return err
	}
	c.sums.changes.note(span{number, number}) // a backup may lack the block
	if err := c.sums.writeBoth(number, []sums.Sum{sum}, []sums.Sum{digestOf(sum, data)}); err != nil {
		return err
	}
	if err := c.sums.Sync(); err != nil {
		return err
	}
	return c.holes.set(map[int64]hole{number: {}})
}
