package disk

import (
	"encoding/json"
	"slices"

	"holdfast/engine/model"
	"holdfast/xen/disk/sums"
)

// A power cut can leave a block unreadable, and voids the checksum by which another copy's version could be recognized. But if that copy
// was in sync, the guest could as well have been booted from it. So its version is right as long as the guest has neither read nor
// written the block since. The caller knows the history of both copies, and names the state that they had in common by a number.

// untouchedBlocks are the blocks whose checksums were void when the copy was opened, and that nobody has used since. Copy.mu guards them.
type untouchedBlocks struct {
	extents model.Bitmap            // nil: there are none; it is never replaced
	touched map[uint32]model.Bitmap // the exceptions in each of them
}

// mostTouched bounds the extents in untouchedBlocks.touched. Any further one counts as touched in full.
const mostTouched = 1 << 14

func (c *Copy) beginUntouched() {
	c.untouched = untouchedBlocks{c.blind.Clone(), map[uint32]model.Bitmap{}}
}

func (c *Copy) extentBlocks() int64 { return int64(c.head.ExtentSectors) * Sector / sums.Block }

// touch notes that blocks were read, or are about to be written.
func (c *Copy) touch(s span) {
	u, blocks := &c.untouched, c.extentBlocks()
	if u.extents == nil {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	for x, last := c.extentsOf(s); x <= last; x++ {
		from, to := max(0, s.first-int64(x)*blocks), min(blocks, s.last+1-int64(x)*blocks)
		noRoom := u.touched[x] == nil && len(u.touched) == mostTouched
		if to-from == blocks || noRoom {
			u.extents.Clear(x)
			delete(u.touched, x)
		}
		if !u.extents.Has(x) {
			continue
		}
		if u.touched[x] == nil {
			u.touched[x] = model.NewBitmap(int(blocks))
		}
		for i, set := from, u.touched[x]; i < to; i++ {
			set.Set(uint32(i))
		}
	}
}

func (c *Copy) isUntouched(block int64) bool {
	u, x, i := &c.untouched, uint32(block/c.extentBlocks()), uint32(block%c.extentBlocks())
	c.mu.Lock()
	defer c.mu.Unlock()
	return u.extents != nil && u.extents.Has(x) && (u.touched[x] == nil || !u.touched[x].Has(i))
}

func (c *Copy) anyUntouched(s span) bool {
	for block := s.first; block <= s.last; block++ {
		if c.isUntouched(block) {
			return true
		}
	}
	return false
}

// KeepUntouched returns the result of another copy's ReadExtentSince with this copy's data in place of the bad blocks that are untouched
// since a state, which this copy must have. 0 is no state.
func (c *Copy) KeepUntouched(x uint32, content []byte, state uint64) []byte {
	sector, n := c.extent(x)
	s, _, _ := c.span(int64(sector)*Sector, n)
	wrong, _ := shared(content[min(n, len(content)):], s) // WriteExtent refuses a malformed list
	if len(wrong) == 0 || state == 0 || c.changedBeside {
		return content
	}
	merged := slices.Clone(content[:n])
	for block, one := range wrong {
		data := c.blockBuffer(block)
		if one.UntouchedSince == state && c.read(span{block, block}, block*sums.Block, data, true) == nil {
			copy(merged[(block-s.first)*sums.Block:], data)
			delete(wrong, block)
		}
	}
	list, err := json.Marshal(wrong)
	if err != nil {
		return content
	}
	return append(merged, list...)
}
