package disk

import (
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"

	"holdfast/xen/disk/sums"
)

// errOvertaken is wrapped for an extent to which somebody wrote while it was read to be copied.
var errOvertaken = errors.New("the extent changed while it was read")

// share returns blocks that were found wrong in an extent, as they travel behind its data.
func (c *Copy) share(d damage, state uint64) ([]byte, error) {
	c.busy.take(d.span())
	defer c.busy.release(d.span())
	present, found, sent := c.holes.within(d.span()), map[int64]hole{}, map[int64]hole{}
	for _, wrong := range d {
		one, still := present[wrong.block]
		if !still {
			return nil, errOvertaken
		}
		if !one.Shared && !wrong.unread && one.Sum != untold {
			one.MayBeNewer = c.mayHaveWrite(wrong.block)
		}
		one.Shared, one.Unread = true, wrong.unread
		found[wrong.block] = one
		if wrong.unread && one.Written != 0 { // nothing of it comes along, and what was there before is too old
			one.Sum, one.Written = untold, 0
		}
		if one.Sum == untold && c.isUntouched(wrong.block) {
			one.UntouchedSince = state
		}
		one.Unread, one.Found = false, 0
		sent[wrong.block] = one
	}
	if err := c.holes.set(found); err != nil {
		return nil, err
	}
	return json.Marshal(sent)
}

// shared reads that.
func shared(text []byte, s span) (found map[int64]hole, err error) {
	if len(text) == 0 {
		return nil, nil
	}
	err = json.Unmarshal(text, &found)
	for block, one := range found {
		if err == nil && (block < s.first || block > s.last || one.Sum == 0) {
			err = fmt.Errorf("block %d of %d to %d, with the sum %d", block, s.first, s.last, one.Sum)
		}
	}
	if err != nil {
		return nil, fmt.Errorf("bad blocks of an extent: %w", err)
	}
	return found, nil
}

// came calls write for those parts of an extent's data that are right on the copy from which they come.
func came(data []byte, s span, wrong map[int64]hole, write func(at int, part []byte) error) error {
	right := func(at int) bool {
		one, is := wrong[s.first+int64(at/sums.Block)]
		return !is || one.Written>>(at%sums.Block/Sector)&1 != 0
	}
	for at := 0; at < len(data); {
		end := at
		for end < len(data) && right(end) == right(at) {
			end += Sector
		}
		if right(at) {
			if err := write(at, data[at:end]); err != nil {
				return err
			}
		}
		at = end
	}
	return nil
}

// adopt prepares for an extent of which some blocks are wrong where it comes from. They are holes here too, unless this copy has what belongs there.
func (c *Copy) adopt(s span, wrong map[int64]hole) error {
	if len(wrong) == 0 {
		return nil
	}
	c.busy.take(s)
	defer c.busy.release(s)
	if err := c.see(s); err != nil {
		return err
	}
	defer c.sums.changes.note(s) // the blocks that become bad have missed a write
	found := map[int64]hole{}
	for block, one := range wrong {
		mine, err := c.readOrZero(block)
		if err != nil {
			return err
		}
		one.Written, one.UntouchedSince, one.Found = 0, 0, Fingerprint(mine)
		switch {
		case one.matches(mine):
			found[block] = hole{}
		case sums.Of(mine) == one.Sum: // perhaps another version, which a read would take for intact
			one.Sum, one.Digest = untold, 0
			found[block], wrong[block] = one, hole{Sum: untold, Written: wrong[block].Written}
		default:
			found[block] = one
		}
	}
	if err := c.holes.set(found); err != nil {
		return err
	}
	for block, one := range wrong {
		if err := c.sums.writeBoth(block, []sums.Sum{one.Sum}, []sums.Sum{one.Digest}); err != nil {
			return err
		}
	}
	return nil
}

// readOrZero reads a block that the caller has taken. An unreadable one is zeroed, so that the guest can write to parts of it. This may be
// its last version, so it has to fail again after the device has read another block.
func (c *Copy) readOrZero(block int64) ([]byte, error) {
	data, at := c.blockBuffer(block), block*sums.Block
	_, err := c.data.ReadAt(data, at)
	if err == nil {
		return data, nil
	}
	reads := func(other int64) bool { return readMedium(c.data, c.blockBuffer(other), other*sums.Block) == nil }
	if readable(c.data, c.head.Size, span{block, block}, reads) < 0 {
		return nil, fmt.Errorf("%w: %w", errUnread, err)
	}
	if readMedium(c.data, data, at) == nil {
		return data, nil
	}
	// It is listed first, or the zeros would pass for data if the resync were interrupted here.
	noted, err := c.note(damage{{block, true}})
	if err != nil {
		return nil, err
	}
	if err := c.sums.Write(block, []sums.Sum{noted[block].Sum}); err != nil {
		return nil, err
	}
	clear(data)
	if err := c.put(at/Sector, data, false); err != nil {
		return nil, fmt.Errorf("write to the disk: %w", err)
	}
	return data, nil
}

// Version is what a copy has in consecutive blocks, from the byte At on.
type Version struct {
	At   int64
	Data []byte
}

// Unproven returns the readable blocks that WriteExtent would list as bad although they may be current: the source has lost them, and has
// no checksum or digest that tells. Zeros do not count.
func (c *Copy) Unproven(x uint32, content []byte) (versions []Version) {
	sector, n := c.extent(x)
	s, _, _ := c.span(int64(sector)*Sector, n)
	wrong, _ := shared(content[min(n, len(content)):], s) // WriteExtent refuses a malformed list
	end := int64(-1)
	for _, block := range slices.Sorted(maps.Keys(wrong)) {
		one, data, at := wrong[block], c.blockBuffer(block), block*sums.Block
		if c.read(span{block, block}, at, data, true) != nil || !(BadBlock{Sum: one.Sum, Digest: one.Digest}).MayBe(data) {
			continue
		}
		if at != end {
			versions = append(versions, Version{At: at})
		}
		last := &versions[len(versions)-1]
		last.Data, end = append(last.Data, data...), at+sums.Block
	}
	return versions
}
