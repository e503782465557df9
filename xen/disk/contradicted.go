package disk

import (
	"bytes"
	"cmp"
	"path/filepath"
	"slices"
	"strings"

	"holdfast/engine/model"
	"holdfast/xen/disk/device"
	"holdfast/xen/disk/layout"
	"holdfast/xen/disk/sums"
)

// A block that contradicts its checksum has usually gone bad, and one without a valid checksum was usually being written at a power cut.
// But the checksums may as well be older than the data, if they were restored from an image without the guest's own device. Either block
// then has an acknowledged write, perhaps its only version.

// IsOutside reports whether the Path of a Disk is outside the folder for copies, so that an image can restore its checksums without it.
func IsOutside(path, folder string) bool {
	return path != "" && !strings.HasPrefix(path, filepath.Clean(folder)+"/")
}

// outsideParts returns the parts of the space that lie on such disks.
func (p Place) outsideParts() []layout.Part {
	return slices.DeleteFunc(slices.Clone(p.Parts), func(part layout.Part) bool {
		return !IsOutside(p.Disks[part.Disk].Path, filepath.Dir(p.Folder))
	})
}

func (c *Copy) isOutside(at int64) bool {
	return slices.ContainsFunc(c.outside, func(p layout.Part) bool { return p.At <= at && at < p.At+p.Size })
}

// mayHaveWrite reports whether a bad block, which the caller has taken, may be a write that is newer than its checksum.
func (c *Copy) mayHaveWrite(block int64) bool {
	at := block * sums.Block
	return c.isOutside(at) && c.readsInto(c.blockBuffer(block), at)
}

// mostFailedReads is after how many unreadable blocks Unvouched reads only those that are listed as bad. Each failure takes seconds.
const mostFailedReads = 4

// Unvouched returns the readable blocks among size bytes from a position on that a replacement for those bytes would change, and that no
// checksum vouches for. A replacement that is too short continues with zeros. It changes nothing.
//
// The contradicted blocks have a valid checksum. The others count only where mayBeNewer says that the data may be newer than the
// checksums. A void checksum or a hint that matches still vouches for its block, because it shows that the block is no later write.
//
// Zeros have nothing to salvage, so they count only where they may be a write: on an outside disk, in a block that has a checksum or a
// hint. Having neither is the normal state of a block device's free space.
func (c *Copy) Unvouched(at int64, size int, replacement []byte, mayBeNewer func(at int64) bool) (contradicted, others []Version, err error) {
	if size = int(min(int64(size), c.head.Size-at)); size <= 0 {
		return nil, nil, nil
	}
	s, begin, end := c.span(at, size)
	if len(replacement) == 0 && len(c.holes.within(s)) == 0 && c.Sparse(begin, end-begin) { // zeros replace zeros
		return nil, nil, nil
	}
	return c.unvouched(at, size, func(block Version) bool { return changes(block, at, size, replacement) }, mayBeNewer)
}

// unvouched is Unvouched for the blocks that isReplaced selects.
func (c *Copy) unvouched(at int64, size int, isReplaced func(Version) bool, mayBeNewer func(at int64) bool) (contradicted, others []Version, err error) {
	s, begin, end := c.span(at, size)
	c.busy.take(s)
	defer c.busy.release(s)
	bad := c.holes.within(s)
	valid, err := c.validSums(s, bad)
	if err != nil || len(valid) == 0 && !mayBeNewer(begin) && !mayBeNewer(end-1) {
		return nil, nil, err
	}
	stored, digests, err := c.sums.readBoth(s)
	if err != nil {
		return nil, nil, err
	}
	whole := make([]byte, end-begin)
	atOnce := !anyUnread(bad) && c.readsInto(whole, begin)
	failures := 0
	for i := range stored {
		number := s.first + int64(i)
		from := number * sums.Block
		block := Version{from, whole[from-begin : min(end, from+sums.Block)-begin]}
		one, isBad := bad[number]
		if valid[number] == 0 && !mayBeNewer(from) || one.Unread || !isBad && failures >= mostFailedReads {
			continue
		}
		if !atOnce && !c.readsInto(block.Data, from) {
			failures++
			continue
		}
		hint := cmp.Or(digests[i], stored[i], unknownHint)
		switch {
		case !isReplaced(block):
		case device.IsBlank(block.Data) && (!c.isOutside(from) || valid[number] == 0 && hint&^digestTag == unknownHint):
		case valid[number] != 0 && sums.Of(block.Data) != valid[number]:
			contradicted = append(contradicted, block)
		case mayBeNewer(from) && !matchesHint(hint, block.Data):
			others = append(others, block)
		}
	}
	return contradicted, others, nil
}

// Contradicted is Unvouched for the blocks that have a valid checksum.
func (c *Copy) Contradicted(at int64, size int, replacement []byte) ([]Version, error) {
	versions, _, err := c.Unvouched(at, size, replacement, func(int64) bool { return false })
	return versions, err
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

// changes reports whether a replacement, as Unvouched takes it, differs from a block where they overlap.
func changes(block Version, at int64, size int, replacement []byte) bool {
	from, to := max(at, block.At), min(at+int64(size), block.At+int64(len(block.Data)))
	present := block.Data[from-block.At : to-block.At]
	next := replacement[min(from-at, int64(len(replacement))):min(to-at, int64(len(replacement)))]
	return !bytes.Equal(present[:len(next)], next) || !device.IsBlank(present[len(next):])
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
