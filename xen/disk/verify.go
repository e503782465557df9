package disk

import (
	"bytes"
	"encoding/json"
	"errors"
	"hash/crc64"
	"io/fs"
	"os"
	"slices"

	"holdfast/engine/planted"
	"holdfast/xen/disk/device"
	"holdfast/xen/disk/layout"
	"holdfast/xen/disk/sums"
)

// A block that was not written through the copy gets its checksum when its extent is read in full. A checksum vouches for its data
// from then on, so it is stored only if no other copy can know better:
//
//	ReadExtent      the other copy is about to get this data
//	ConfirmExtent   the other copy has the same data
//	ScrubExtent     there is no other copy in sync

// extentRead is an extent as it was read.
type extentRead struct {
	extent  uint32
	blocks  span
	data    []byte
	known   []sums.Sum // 0: the block has no checksum
	cleared uint64     // Copy.cleared before the read
	hinted  bool       // some blocks are doubtful
}

func (r *extentRead) block(i int) []byte {
	return r.data[i*sums.Block : min(len(r.data), (i+1)*sums.Block)]
}

// readWhole reads an extent, and records its bad blocks. If the error is damage, the other blocks are intact.
func (c *Copy) readWhole(x uint32) (*extentRead, error) {
	sector, n := c.extent(x)
	s, _, _ := c.span(int64(sector)*Sector, n)
	r := &extentRead{extent: x, blocks: s, data: make([]byte, n), known: make([]sums.Sum, s.last-s.first+1), cleared: c.cleared.Load()}
	err := c.get(sector, r.data, true)
	if errors.Is(err, errUnread) {
		if probed, why := c.probe(s); !probed || why != nil {
			return r, errors.Join(err, why)
		}
		err = c.get(sector, r.data, true)
	}
	if failure := errors.Join(c.sums.Read(s.first, r.known), c.storeDigests(r)); failure != nil {
		return r, failure
	}
	return r, err
}

// readUncached is readWhole from the medium. It leaves nothing in the page cache, for which the guest has better use.
func (c *Copy) readUncached(x uint32) (*extentRead, error) {
	sector, n := c.extent(x)
	device.Evict(c.data, int64(sector)*Sector, int64(n))
	defer device.Evict(c.data, int64(sector)*Sector, int64(n))
	return c.readWhole(x)
}

// recordedDamage returns the bad blocks that an error of readWhole names. ok is false if the other blocks must not be used either.
func recordedDamage(err error) (d damage, ok bool) {
	ok = err == nil || errors.As(err, &d) && !errors.Is(err, errHoles)
	return d, ok
}

// Verification describes an extent that was read from the medium.
type Verification struct {
	// Sum and Sure are the results of SumExtent.
	Sum  uint64
	Sure bool
	// Unconfirmed says that ConfirmExtent would give blocks a checksum.
	Unconfirmed bool
}

// VerifyExtent reads an extent from the medium, for a comparison with the other copy. A hole has nothing there to read.
func (c *Copy) VerifyExtent(x uint32) (Verification, error) {
	if v, isHole := c.VerifyHole(x); isHole {
		return v, nil
	}
	r, err := c.readUncached(x)
	v := Verification{Sum: crc64.Checksum(r.data, sumTable), Sure: !slices.Contains(r.known, 0), Unconfirmed: r.missing(c.maybeUnallocated) != nil}
	if err == nil && !v.Unconfirmed {
		c.scrub.noteVerified(x)
	}
	return v, err
}

// VerifyHole is VerifyExtent for a hole that needs no read. It does nothing to any other extent.
func (c *Copy) VerifyHole(x uint32) (v Verification, isHole bool) {
	isHole, summed := c.plainHole(x)
	if !isHole {
		return v, false
	}
	if summed {
		c.scrub.noteVerified(x)
		_ = c.compactSums(x) // the table reports a failed sync again, and the next round tries the rest
	}
	return Verification{Sum: c.sumOfZeros(x), Sure: summed, Unconfirmed: !summed}, true
}

// ConfirmHole is ConfirmExtent for an extent that was a hole on both copies. done is false if it is none any more.
func (c *Copy) ConfirmHole(x uint32) (done bool, err error) {
	done, err = c.sumHole(x)
	if done {
		c.scrub.noteVerified(x)
	}
	return done, err
}

// ConfirmExtent stores the checksums that an extent lacks, if it still has the Verification.Sum on which both copies have agreed.
func (c *Copy) ConfirmExtent(x uint32, sum uint64) error {
	if sum == c.sumOfZeros(x) {
		if done, err := c.ConfirmHole(x); done || err != nil {
			return err
		}
	}
	r, err := c.readUncached(x)
	if err != nil || crc64.Checksum(r.data, sumTable) != sum {
		return err
	}
	complete, err := c.storeMissing(r)
	if complete {
		c.scrub.noteVerified(x)
	}
	return err
}

// ScrubExtent verifies an extent without another copy, and records its bad blocks. store says that it gets the checksums that it lacks.
func (c *Copy) ScrubExtent(x uint32, store bool) error {
	if c.Unallocated(x) {
		return c.scrubHole(x)
	}
	r, err := c.readUncached(x)
	return c.scrubRead(r, err, store)
}

// Inspection describes the blocks of an extent, so that they can be compared with those of another copy.
type Inspection struct {
	// Sums has 32 bits of the Fingerprint of what the medium has in each block, and 0 for zeros. It is nil for a hole.
	Sums []uint32 `json:"sums,omitempty"`
	// Bad has the indexes of the blocks that are corrupt or unreadable.
	Bad []int `json:"bad,omitempty"`
}

// InspectExtent is ScrubExtent, and says what it has read. With an error, the result has only the bad blocks that are known.
func (c *Copy) InspectExtent(x uint32, store bool) (found Inspection, err error) {
	blocks := c.blocksOf(x)
	for block := range c.holes.within(blocks) {
		found.Bad = append(found.Bad, int(block-blocks.first))
	}
	if c.Unallocated(x) {
		return found, c.scrubHole(x)
	}
	r, err := c.readUncached(x)
	bad, _ := errors.AsType[damage](err)
	for _, one := range bad {
		found.Bad = append(found.Bad, int(one.block-blocks.first))
	}
	slices.Sort(found.Bad)
	found.Bad = slices.Compact(found.Bad)
	if err := c.scrubRead(r, err, store); err != nil {
		return found, err
	}
	found.Sums = make([]uint32, len(r.known))
	for i := range found.Sums {
		if data := r.block(i); !device.IsBlank(data) {
			found.Sums[i] = uint32(Fingerprint(data))
		}
	}
	return found, nil
}

func (c *Copy) scrubHole(x uint32) error {
	c.scrub.noteVerified(x)
	return c.compactSums(x)
}

// scrubRead is the rest of ScrubExtent. It takes the results of readUncached.
func (c *Copy) scrubRead(r *extentRead, err error, store bool) error {
	x := r.extent
	bad, ok := recordedDamage(err)
	if !ok {
		return err
	}
	complete := r.missing(c.maybeUnallocated) == nil
	if !complete { // what follows would hide that the extent had all its checksums
		if _, err := c.examineExtent(x); err != nil {
			return err
		}
	}
	if store {
		if complete, err = c.storeMissing(r); err != nil {
			return err
		}
	}
	if !complete {
		c.scrub.noteUnchecksummed(x)
	} else if bad == nil {
		c.scrub.noteVerified(x)
	}
	return nil
}

// Unallocated reports whether an extent is a hole in a file, and so has nothing that could go bad.
func (c *Copy) Unallocated(x uint32) bool {
	sector, n := c.extent(x)
	hole, _ := c.inHole(x)
	return hole && mayBeBlank(c.sums.Sums, int64(sector)*Sector, int64(n))
}

// thinChunk is the smallest unit in which LVM allocates thin volumes.
const thinChunk = 64 << 10

// maybeUnallocatedParts returns the parts of the space in which zeros may stand for space that is not allocated, without a way to tell.
// A chunk of zeros gets no checksum there: see discardBlocks.
func (p Place) maybeUnallocatedParts() (parts []layout.Part) {
	for _, part := range p.Parts {
		d := &p.Disks[part.Disk]
		if info, err := os.Stat(p.path(d)); d.removed() || err == nil && info.Mode()&fs.ModeDevice != 0 {
			parts = append(parts, part)
		}
	}
	return parts
}

// missing returns the indexes of the blocks of an extent that have no checksum, and should have one.
func (r *extentRead) missing(maybeUnallocated []layout.Part) (indexes []int) {
	at := r.blocks.first * sums.Block
	skipsZeros := slices.ContainsFunc(maybeUnallocated, func(p layout.Part) bool { return p.At <= at && at < p.At+p.Room })
	for from := 0; from < len(r.data); from += thinChunk {
		to := min(len(r.data), from+thinChunk)
		if skipsZeros && device.IsBlank(r.data[from:to]) {
			continue
		}
		for i := from / sums.Block; i*sums.Block < to; i++ {
			if r.known[i] == 0 {
				indexes = append(indexes, i)
			}
		}
	}
	return indexes
}

// storeMissing gives the blocks that lack a checksum that of what was read, and reports whether it did. The guest has not waited for
// the read: a block that it has written since has its checksum, and after a discard nothing is stored.
func (c *Copy) storeMissing(r *extentRead) (complete bool, err error) {
	if missing := r.missing(c.maybeUnallocated); missing != nil && !planted.On(planted.DaemonSkipsChecksums) {
		c.busy.take(r.blocks)
		defer c.busy.release(r.blocks)
		known, hints, err := c.sums.readBoth(r.blocks)
		if err != nil || c.cleared.Load() != r.cleared {
			return false, err
		}
		r.known = known
		bad := c.holes.within(r.blocks)
		for _, i := range missing {
			number := r.blocks.first + int64(i)
			if _, isBad := bad[number]; r.known[i] != 0 || isBad {
				continue
			}
			sum := sums.Of(r.block(i))
			digest := digestOf(sum, r.block(i))
			if contradictsHint(0, hints[i], r.block(i)) {
				digest = hintBeside(sum, hints[i])
			}
			if err := c.sums.writeBoth(number, []sums.Sum{sum}, []sums.Sum{digest}); err != nil {
				return false, err
			}
		}
	}
	c.scrub.noteChecksummed(r.extent)
	return true, nil
}

// ReadVerified is ReadExtent for a WriteExtent with unsure. It leaves out the blocks that have no checksum, like the bad ones.
func (c *Copy) ReadVerified(x uint32) ([]byte, error) {
	r, err := c.readWhole(x)
	bad, ok := recordedDamage(err)
	if !ok {
		return nil, err
	}
	omitted := map[int64]hole{}
	for _, one := range bad {
		omitted[one.block] = hole{Sum: untold}
	}
	for i, sum := range r.known {
		if sum == 0 {
			omitted[r.blocks.first+int64(i)] = hole{Sum: untold}
		}
	}
	list, err := json.Marshal(omitted)
	return append(r.data, list...), err
}

// Disputed returns the data that other content for an extent would replace although no checksum shows it to be wrong, from the first
// such block to the last, and its position. Zeros do not count. Empty content stands for zeros.
func (c *Copy) Disputed(x uint32, content []byte) (data []byte, at int64) {
	r, err := c.readWhole(x)
	bad, ok := recordedDamage(err)
	if !ok {
		return nil, 0 // what cannot be read cannot be kept
	}
	other := extentRead{data: make([]byte, len(r.data))}
	copy(other.data, content)
	from, to := len(r.data), 0
	for i, sum := range r.known {
		// An extent that is replaced because of its bad blocks may get data without a checksum in place of intact ones.
		own := r.block(i)
		mayBeRight := sum == 0 || bad != nil && sums.Of(own) == sum
		if mayBeRight && !device.IsBlank(own) && !bytes.Equal(own, other.block(i)) {
			from, to = min(from, i*sums.Block), i*sums.Block+len(own)
		}
	}
	if to == 0 {
		return nil, 0
	}
	return r.data[from:to], r.blocks.first*sums.Block + int64(from)
}
