package disk

import (
	"bytes"

	"holdfast/engine/model"
	"holdfast/xen/disk/device"
	"holdfast/xen/disk/sums"
)

// A block that contradicts its checksum has usually gone bad. But the checksums may as well be older than the data, if they were restored
// from an image without the guest's own device. The block then has an acknowledged write, perhaps its only version.

// mostFailedReads is after how many unreadable blocks Contradicted reads only those that are listed as bad. Each failure takes seconds.
const mostFailedReads = 4

// Contradicted returns the readable blocks among size bytes from a position on that contradict their checksums, and that a replacement
// for those bytes would change. A replacement that is too short continues with zeros. Blocks of zeros and voided checksums do not count.
// It changes nothing.
func (c *Copy) Contradicted(at int64, size int, replacement []byte) (versions []Version, err error) {
	if size = int(min(int64(size), c.head.Size-at)); size <= 0 {
		return nil, nil
	}
	s, begin, end := c.span(at, size)
	c.busy.take(s)
	defer c.busy.release(s)
	bad := c.holes.within(s)
	known, err := c.validSums(s, bad)
	if err != nil || len(known) == 0 {
		return nil, err
	}
	whole := make([]byte, end-begin)
	atOnce := !anyUnread(bad) && c.readsInto(whole, begin)
	failures := 0
	for number := s.first; number <= s.last; number++ {
		from := number * sums.Block
		block := whole[from-begin : min(end, from+sums.Block)-begin]
		one, isBad := bad[number]
		if known[number] == 0 || one.Unread || !isBad && failures >= mostFailedReads {
			continue
		}
		if !atOnce && !c.readsInto(block, from) {
			failures++
			continue
		}
		if sums.Of(block) != known[number] && !device.IsBlank(block) && changes(Version{from, block}, at, size, replacement) {
			versions = append(versions, Version{from, block})
		}
	}
	return versions, nil
}

func (c *Copy) readsInto(b []byte, at int64) bool {
	_, err := c.data.ReadAt(b, at)
	return err == nil
}

// validSums returns the checksums that count for some blocks, by number. It takes the bad ones among them.
func (c *Copy) validSums(s span, bad map[int64]hole) (map[int64]sums.Sum, error) {
	valid := map[int64]sums.Sum{}
	for x, last := c.extentsOf(s); x <= last; x++ {
		if c.isBlind(x) {
			continue
		}
		extent := c.blocksOf(x)
		first := max(s.first, extent.first)
		known := make([]sums.Sum, min(s.last, extent.last)-first+1)
		if err := c.sums.Read(first, known); err != nil {
			return nil, err
		}
		for i, sum := range known {
			if sum != 0 {
				valid[first+int64(i)] = sum
			}
		}
	}
	for number, one := range bad {
		valid[number] = one.Sum
	}
	return valid, nil
}

// changes reports whether a replacement, as Contradicted takes it, differs from a block where they overlap.
func changes(block Version, at int64, size int, replacement []byte) bool {
	from, to := max(at, block.At), min(at+int64(size), block.At+int64(len(block.Data)))
	next := make([]byte, to-from)
	copy(next, replacement[min(from-at, int64(len(replacement))):])
	return !bytes.Equal(next, block.Data[from-block.At:to-block.At])
}

// Doubtful is Contradicted for the blocks that contradict a voided checksum.
func (c *Copy) Doubtful(at int64, size int, replacement []byte) (versions []Version, err error) {
	if size = int(min(int64(size), c.head.Size-at)); size <= 0 {
		return nil, nil
	}
	s, _, _ := c.span(at, size)
	if err := c.see(s); err != nil {
		return nil, err
	}
	if hinted, err := c.hasHints(s); err != nil || !hinted {
		return nil, err
	}
	doubts, err := c.findDoubts(s)
	for _, d := range doubts {
		if !device.IsBlank(d.Data) && changes(d.Version, at, size, replacement) {
			versions = append(versions, d.Version)
		}
	}
	return versions, err
}

// EachPart takes the arguments of WriteParts, and calls visit with the position and the new data of each part, until that fails.
func (c *Copy) EachPart(x uint32, parts model.Parts, data []byte, visit func(at int64, size int, replacement []byte) error) error {
	list, _, err := c.locate(x, parts)
	if err != nil {
		return err
	}
	for _, p := range list {
		if err := visit(int64(p.sector)*Sector, p.size, data); err != nil {
			return err
		}
		data = data[min(p.size, len(data)):]
	}
	return nil
}
