package disk

import (
	"errors"
	"slices"

	"holdfast/xen/disk/device"
	"holdfast/xen/disk/sums"
)

// errUnread is wrapped when the device could not read what belongs to no hole.
var errUnread = errors.New("read the disk")

// untold is the sum of a hole of which nobody knows what belongs there. Few blocks have it, and none of them counts as that.
const untold sums.Sum = 1

// errSpared is why blocks are not read at once.
var errSpared = errors.New("some blocks are not asked for")

func anyUnread(holes map[int64]hole) bool {
	for _, one := range holes {
		if one.Unread {
			return true
		}
	}
	return false
}

// readAround reads blocks one by one where they could not be read at once, or are not to be. It returns which of them it left out: only holes.
func (c *Copy) readAround(s span, whole []byte, holes map[int64]hole, why error) (unread []int64, err error) {
	if len(holes) == 0 {
		return nil, why
	}
	for block := s.first; block <= s.last; block++ {
		part := whole[(block-s.first)*sums.Block:]
		part = part[:min(len(part), sums.Block)]
		one, hole := holes[block]
		err := errSpared
		if why != errSpared || !one.Unread {
			_, err = c.data.ReadAt(part, block*sums.Block)
		}
		if err == nil {
			continue
		}
		if !hole {
			return nil, err
		}
		clear(part)
		unread = append(unread, block)
	}
	return unread, nil
}

// mostUnreadable bounds the result of TakeUnreadable.
const mostUnreadable = 64

func (c *Copy) noteUnreadable(s span) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for x, last := c.extentsOf(s); x <= last && len(c.unreadable) < mostUnreadable; x++ {
		if !slices.Contains(c.unreadable, x) {
			c.unreadable = append(c.unreadable, x)
		}
	}
}

// TakeUnreadable returns the extents in which the device has failed a Read since the last call, or a write has found suspect blocks.
// Finding their bad blocks takes too long for a guest, and is left to ScrubExtent.
func (c *Copy) TakeUnreadable() (extents []uint32) {
	c.mu.Lock()
	defer c.mu.Unlock()
	extents, c.unreadable = c.unreadable, nil
	return extents
}

// probe makes holes of the blocks that the device cannot read, so that the others can be copied. It reports whether it did. A device that fails as a whole, or
// for a moment, loses nothing by that: each of them has to fail twice, and another one to be read from the medium after that.
func (c *Copy) probe(s span) (bool, error) {
	c.busy.take(s)
	defer c.busy.release(s)
	b := make([]byte, sums.Block)
	reads := func(block int64, tries int) bool {
		part := b[:min(sums.Block, c.head.Size-block*sums.Block)]
		for range tries {
			device.Evict(c.data, block*sums.Block, int64(len(part)))
			if _, err := c.data.ReadAt(part, block*sums.Block); err == nil {
				return true
			}
		}
		return false
	}
	read, found := int64(-1), map[int64]hole{}
	for block := s.first; block <= s.last; block++ {
		if reads(block, 2) {
			read = block
		} else {
			found[block] = hole{}
		}
	}
	if read < 0 { // perhaps all of it is lost
		read = readable(c.data, c.head.Size, s, func(block int64) bool { return reads(block, 1) })
	}
	if read < 0 || !reads(read, 1) {
		return false, nil
	}
	known, digests, err := c.sums.readBoth(s)
	if err != nil {
		return false, err
	}
	before := c.holes.within(s)
	for block := range found {
		one, present := before[block]
		if !present {
			one = newHole(known[block-s.first], digests[block-s.first])
		}
		one.Unread = true
		found[block] = one
	}
	return true, c.holes.set(found)
}

// readable looks for a block that the same disk can read, farther and farther from some that it cannot. It returns -1 if there is none.
func readable(data device.Device, size int64, s span, reads func(block int64) bool) int64 {
	begin, end := piece(data, s.first*sums.Block)
	first, last := begin/sums.Block, (min(end, size)-1)/sums.Block // a device may be larger than its disk
	for away := s.last - s.first + 1; s.first-away >= first || s.last+away <= last; away *= 4 {
		for _, block := range []int64{s.first - away, s.last + away} {
			if first <= block && block <= last && reads(block) {
				return block
			}
		}
	}
	return -1
}

// hasBadSector reports whether a block fails between two reads of another one that succeed, so that the device as a whole works. A
// sparse range does not show that, because the file system reads it without the device.
func hasBadSector(data device.Device, size, number int64) bool {
	reads := func(block int64) bool {
		at := block * sums.Block
		part := make([]byte, min(sums.Block, size-at))
		device.Evict(data, at, int64(len(part)))
		_, err := data.ReadAt(part, at)
		return err == nil
	}
	other := readable(data, size, span{number, number}, func(block int64) bool {
		return !device.IsHole(data, block*sums.Block, sums.Block) && reads(block)
	})
	return other >= 0 && !reads(number) && reads(other)
}
