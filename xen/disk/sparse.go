package disk

import (
	"hash/crc64"
	"slices"
	"sync"

	"holdfast/xen/disk/device"
	"holdfast/xen/disk/sums"
)

var blankSum = sums.Blank

// mostSparseBytes bounds SparseBytes, which has to read a thousandth of that until compactSums has been there.
const mostSparseBytes = 1 << 30

// Sparse reports whether n bytes from a position on are known to be zeros without reading them.
func (c *Copy) Sparse(at, n int64) bool { return isSparse(c.data, c.sums.Sums, at, n) }

// isSparse asks the file system. The checksums have to agree, because file systems have been known to call fresh data a hole.
func isSparse(data device.Device, table *sums.Sums, at, n int64) bool {
	return device.IsHole(data, at, n) && mayBeBlank(table, at, n)
}

func mayBeBlank(table *sums.Sums, at, n int64) bool { return blankBytes(table, at, n) == n }

// blankBytes returns how many of n bytes from a position on have no checksum that says that they are not zeros.
func blankBytes(table *sums.Sums, at, n int64) int64 {
	first := at / sums.Block
	blocks, _ := table.BlankRun(first, (at+n-1)/sums.Block-first+1) // the run ends where the checksums cannot be read
	return min(n, max(0, (first+blocks)*sums.Block-at))
}

// SparseBytes returns how many of n bytes from a position on are Sparse. It may return fewer, but takes little time for each.
func (c *Copy) SparseBytes(at, n int64) int64 { return SparseBytes(c.data, c.sums.Sums, at, n) }

// SparseBytes is Copy.SparseBytes for any data with its checksums.
func SparseBytes(data device.Device, table *sums.Sums, at, n int64) int64 {
	if n = min(n, mostSparseBytes, device.NextData(data, at)-at); n <= 0 {
		return 0
	}
	return blankBytes(table, at, n)
}

// SparseExtent is Sparse for a whole extent. Like a read, it voids the checksums of a blind one: Forget would do so while writes wait.
// A hole that contradicts its hints has to be read, so that the referee sees it.
func (c *Copy) SparseExtent(x uint32) bool {
	sector, n := c.extent(x)
	s, _, _ := c.span(int64(sector)*Sector, n)
	if !c.Unallocated(x) || c.see(s) != nil || c.hasHintsOfData(s) {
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
	blind = c.isBlind(x)
	return blind && c.wasInHole(x) || c.isInHole(x), blind
}

// wasInHole reports whether the file system's last answer covers an extent.
func (c *Copy) wasInHole(x uint32) bool {
	sector, n := c.extent(x)
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.lastHole.from <= int64(sector)*Sector && int64(sector)*Sector+int64(n) <= c.lastHole.to
}

func (c *Copy) isInHole(x uint32) bool {
	sector, n := c.extent(x)
	at := int64(sector) * Sector
	next := device.NextData(c.data, at)
	if next < at+int64(n) {
		return false
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.lastHole = byteRange{at, next}
	return true
}

type byteRange struct{ from, to int64 }

// ZeroExtent is WriteExtent for an extent of zeros. If the copy has a hole there, it only sets the checksums. For a new copy it waits
// for no device then: a blind extent is in the write-intent log already, and leaves it only after a flush.
func (c *Copy) ZeroExtent(x uint32, unsure bool) error {
	s := c.blocksOf(x)
	_, n := c.extent(x)
	if c.isBlind(x) {
		if hole, blind := c.inHole(x); hole && blind && n%sums.Block == 0 && len(c.holes.within(s)) == 0 {
			return c.unblind(x, func() error { return c.sums.Write(s.first, blankSums(s)) })
		}
	}
	done, err := c.sumHole(x)
	if err != nil {
		return err
	}
	if !done {
		return c.WriteExtent(x, make([]byte, n), unsure)
	}
	c.touch(s)
	return c.logChange(x)() // a recovery copy may have data there that this copy has never had
}

func blankSums(s span) []sums.Sum {
	return slices.Repeat([]sums.Sum{blankSum}, int(s.last-s.first+1))
}

// plainHole reports whether an extent is a hole of which there is nothing else to know: it has whole blocks, none of them bad, no
// hints, and no checksum but that of zeros. summed says that each block has one.
func (c *Copy) plainHole(x uint32) (hole, summed bool) {
	s := c.blocksOf(x)
	if _, n := c.extent(x); n%sums.Block != 0 || c.isBlind(x) || len(c.holes.within(s)) > 0 || !c.isInHole(x) {
		return false, false
	}
	known, digests, err := c.sums.readBoth(s)
	if err != nil {
		return false, false
	}
	summed = true
	for i, sum := range known {
		if sum != 0 && sum != blankSum || digests[i] != 0 && !belongsTo(digests[i], sum) {
			return false, false
		}
		summed = summed && sum != 0
	}
	return true, summed
}

// sumHole gives a plainHole its checksums, so that data which shows there later is noticed. done is false for any other extent.
func (c *Copy) sumHole(x uint32) (done bool, err error) {
	s := c.blocksOf(x)
	c.busy.take(s)
	defer c.busy.release(s)
	hole, summed := c.plainHole(x)
	if !hole {
		return false, nil
	}
	if !summed {
		if err := c.sums.Write(s.first, blankSums(s)); err != nil {
			return false, err
		}
	}
	c.scrub.noteChecksummed(x)
	return true, nil
}

// zeroExtentSums has the Verification.Sum of zeros, by their number.
var zeroExtentSums sync.Map

// sumOfZeros returns the Verification.Sum that an extent has if it is a hole.
func (c *Copy) sumOfZeros(x uint32) uint64 {
	_, n := c.extent(x)
	sum, known := zeroExtentSums.Load(n)
	if !known {
		sum = crc64.Checksum(make([]byte, n), sumTable)
		zeroExtentSums.Store(n, sum)
	}
	return sum.(uint64)
}
