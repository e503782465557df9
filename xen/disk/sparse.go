package disk

import (
	"slices"

	"holdfast/xen/disk/device"
	"holdfast/xen/disk/sums"
)

var blankSum = sums.Of(make([]byte, sums.Block))

// Sparse reports whether n bytes from a position on are known to be zeros without reading them.
func (c *Copy) Sparse(at, n int64) bool { return isSparse(c.data, c.sums.Sums, at, n) }

// isSparse asks the file system. The checksums have to agree, because file systems have been known to call fresh data a hole.
func isSparse(data device.Device, table *sums.Sums, at, n int64) bool {
	return device.IsHole(data, at, n) && mayBeBlank(table, at, n)
}

func mayBeBlank(table *sums.Sums, at, n int64) bool {
	known := make([]sums.Sum, (at+n-1)/sums.Block-at/sums.Block+1)
	return table.Read(at/sums.Block, known) == nil && !slices.ContainsFunc(known, func(s sums.Sum) bool { return s != 0 && s != blankSum })
}

// SparseExtent is Sparse for a whole extent. Like a read, it voids the checksums of a blind one: Forget would do so while writes wait.
// A hole that contradicts its hints has to be read, so that the referee sees it.
func (c *Copy) SparseExtent(x uint32) bool {
	sector, n := c.extent(x)
	s, _, _ := c.span(int64(sector)*Sector, n)
	if !c.unallocated(x) || c.see(s) != nil || c.hasHintsOfData(s) {
		return false
	}
	c.scrub.noteChecksummed(x)
	return true
}

// inHole reports whether the file system has no data in an extent, and whether the extent is blind.
//
// ext4 takes milliseconds to find the end of a preallocated terabyte, so the last answer is kept. It stays true for blind extents,
// which nobody has written to since the copy was opened.
func (c *Copy) inHole(x uint32) (hole, blind bool) {
	sector, n := c.extent(x)
	at, end := int64(sector)*Sector, int64(sector)*Sector+int64(n)
	c.mu.Lock()
	blind = c.some && c.blind.Has(x)
	known := c.lastHole
	c.mu.Unlock()
	if blind && known.from <= at && end <= known.to {
		return true, true
	}
	next := device.NextData(c.data, at)
	if next < end {
		return false, blind
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.lastHole = byteRange{at, next}
	return true, blind
}

type byteRange struct{ from, to int64 }

// ZeroExtent is WriteExtent for an extent of zeros. If a new copy has a hole there, it only sets the checksums and waits for no device:
// a blind extent is in the write-intent log already, and leaves it only after a flush.
func (c *Copy) ZeroExtent(x uint32, unsure bool) error {
	sector, n := c.extent(x)
	s, _, _ := c.span(int64(sector)*Sector, n)
	if hole, blind := c.inHole(x); !hole || !blind || n%sums.Block != 0 || len(c.holes.within(s)) > 0 {
		return c.WriteExtent(x, make([]byte, n), unsure)
	}
	return c.unblind(x, func() error { return c.sums.Write(s.first, slices.Repeat([]sums.Sum{blankSum}, n/sums.Block)) })
}
