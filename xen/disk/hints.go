package disk

import (
	"cmp"
	"slices"

	"github.com/cespare/xxhash/v2"

	"holdfast/engine/planted"
	"holdfast/xen/disk/sums"
)

// A power cut voids the checksums of the extents that were being written, but most of them are still right. So each stays as a hint. A
// block that contradicts its hint is doubtful: it was written shortly before the cut, or it has gone bad. Only the other copy can tell.
//
// A hint is stored in place of the block's digest, as one that does not belong to the block's checksum. So it outlasts the opening, and
// any write to the block removes it. Otherwise it stays until the other copy has been asked about the block.

// unknownHint is that of a block which had no checksum. No data matches it.
const unknownHint = digestTag + 1

// contradictsHint reports whether a block has a hint, and other data than that describes.
func contradictsHint(sum, digest sums.Sum, block []byte) bool {
	return digest != 0 && !belongsTo(digest, sum) && !matchesHint(digest, block)
}

// matchesHint ignores the tag. A hint was a digest, or else a checksum.
func matchesHint(hint sums.Sum, block []byte) bool {
	hint &^= digestTag
	return hint != unknownHint && (hint == digestOf(0, block) || hint == sums.Of(block)&^digestTag)
}

// hintBeside returns a hint as it is stored beside a checksum.
func hintBeside(sum, hint sums.Sum) sums.Sum { return hint&^digestTag | ^sum&digestTag }

// voidSums turns the checksums of a blind extent into hints. Bad blocks keep theirs.
func (c *Copy) voidSums(x uint32) error {
	s := c.blocksOf(x)
	if c.noHints || planted.On(planted.DaemonDropsHints) {
		return c.clearSums(s.first, s.last-s.first+1)
	}
	known, hints, err := c.sums.readBoth(s)
	if err != nil {
		return err
	}
	for i := range known {
		hints[i], known[i] = cmp.Or(hints[i], known[i]), 0
		if hints[i] == 0 && c.paired {
			hints[i] = unknownHint
		}
	}
	for block, one := range c.holes.within(s) {
		known[block-s.first], hints[block-s.first] = one.Sum, 0
	}
	c.noteHinted(x, slices.Max(hints) != 0)
	return c.sums.writeBoth(s.first, known, hints)
}

// noteHinted notes whether an extent may have doubtful blocks.
func (c *Copy) noteHinted(x uint32, hinted bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if hinted {
		c.hinted.Set(x)
	} else {
		c.hinted.Clear(x)
	}
}

func (c *Copy) mayHaveDoubts(s span) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	for x, last := c.extentsOf(s); x <= last; x++ {
		if c.hinted.Has(x) {
			return true
		}
	}
	return false
}

// Doubt is a doubtful block.
type Doubt struct {
	Version
	// Untouched says that nobody has read or written it since the copy was opened.
	Untouched bool

	hint sums.Sum
}

// Vouches reports whether data is what the block had when it last got a checksum.
func (d *Doubt) Vouches(data []byte) bool {
	return len(data) == len(d.Data) && matchesHint(d.hint, data)
}

// Referee asks the other copy about doubtful blocks, and may call Overrule for them. needed says that the other copy's version is about to
// be overwritten, so that the read fails with the Referee's error. Otherwise it goes on without an answer.
type Referee func(c *Copy, doubts []Doubt, needed bool) error

// SetReferee must precede the first use of the copy by several goroutines.
func (c *Copy) SetReferee(r Referee) { c.referee = r }

// Overrule durably replaces a doubtful block with data for which its hint vouches, unless somebody has used it. It reports whether it did.
func (c *Copy) Overrule(d *Doubt, data []byte) (bool, error) {
	s, _, _ := c.span(d.At, len(d.Data))
	c.busy.take(s)
	defer c.busy.release(s)
	if !d.Vouches(data) || !c.isUntouched(s.first) {
		return false, nil
	}
	return true, c.writeTaken(d.At, sums.Data{Bytes: data}, true)
}

// findDoubts returns the doubtful ones among some blocks that were read.
func (c *Copy) findDoubts(s span, data []byte) (doubts []Doubt, err error) {
	known, digests, err := c.sums.readBoth(s)
	if err != nil {
		return nil, err
	}
	bad := c.holes.within(s)
	for i := range known {
		number, block := s.first+int64(i), data[i*sums.Block:min(len(data), (i+1)*sums.Block)]
		if _, isBad := bad[number]; !isBad && contradictsHint(known[i], digests[i], block) {
			doubts = append(doubts, Doubt{Version{number * sums.Block, block}, c.isUntouched(number), digests[i]})
		}
	}
	return doubts, nil
}

// judgeFirstUse has the referee look at the untouched blocks of a span before anybody gets their data, or builds on it. It leaves
// errors to that use.
func (c *Copy) judgeFirstUse(s span) {
	if c.referee == nil || c.untouched.extents == nil || c.see(s) != nil || !c.mayHaveDoubts(s) {
		return
	}
	c.judging.take(s)
	defer c.judging.release(s)
	if !c.anyUntouched(s) {
		return
	}
	data := make([]byte, min(c.head.Size, (s.last+1)*sums.Block)-s.first*sums.Block)
	if _, ok := recordedDamage(c.read(s, s.first*sums.Block, data, true)); !ok {
		return
	}
	doubts, _ := c.findDoubts(s, data)
	if doubts = slices.DeleteFunc(doubts, func(d Doubt) bool { return !d.Untouched }); len(doubts) == 0 {
		return
	}
	_ = c.referee(c, doubts, false) // the hints stay for the resync
	for _, d := range doubts {
		c.touch(span{d.At / sums.Block, d.At / sums.Block})
	}
}

// judgeEdges is judgeFirstUse for the blocks that a write covers only in part.
func (c *Copy) judgeEdges(at int64, n int) {
	s, begin, end := c.span(at, n)
	if begin != at {
		c.judgeFirstUse(span{s.first, s.first})
	}
	if end != at+int64(n) {
		c.judgeFirstUse(span{s.last, s.last})
	}
}

// readJudged is readWhole for a resync. The referee has seen the doubtful blocks of what it returns, and their hints are gone.
func (c *Copy) readJudged(x uint32) (*extentRead, error) {
	c.judging.take(c.blocksOf(x))
	defer c.judging.release(c.blocksOf(x))
	r, damage := c.readWhole(x)
	if _, ok := recordedDamage(damage); !ok {
		return r, damage
	}
	if !r.hinted {
		c.noteHinted(x, false)
		return r, damage
	}
	doubts, err := c.findDoubts(r.blocks, r.data)
	if err == nil && len(doubts) > 0 && c.referee != nil {
		err = c.referee(c, doubts, true)
	}
	if err == nil {
		err = c.dropHints(r.blocks)
	}
	if err != nil {
		return r, err
	}
	c.noteHinted(x, false)
	return c.readWhole(x)
}

// dropHints ends the doubts about some blocks.
func (c *Copy) dropHints(s span) error {
	c.busy.take(s)
	defer c.busy.release(s)
	known, digests, err := c.sums.readBoth(s)
	if err != nil {
		return err
	}
	for i := range known {
		if !belongsTo(digests[i], known[i]) {
			digests[i] = 0
		}
	}
	return c.sums.writeBoth(s.first, known, digests)
}

// Fingerprint has a hash of each sector of a block. Unlike a CRC, it also tells apart the versions of a sector that ends in its own.
type Fingerprint [sums.Block / Sector]uint32

// FingerprintOf returns that of a block, which may be short.
func FingerprintOf(block []byte) (f Fingerprint) {
	for i := range min(len(f), len(block)/Sector) {
		f[i] = uint32(xxhash.Sum64(block[i*Sector:][:Sector]))
	}
	return f
}

// Distance returns in how many sectors two blocks differ.
func (f Fingerprint) Distance(other Fingerprint) (sectors int) {
	for i := range f {
		if f[i] != other[i] {
			sectors++
		}
	}
	return sectors
}

// PeekBlock returns a block for another copy's referee, or nil if it is bad or does not exist. That is no use of the block.
func (c *Copy) PeekBlock(number int64) []byte {
	if number < 0 || number > (c.head.Size-1)/sums.Block {
		return nil
	}
	data := c.blockBuffer(number)
	if c.read(span{number, number}, number*sums.Block, data, true) != nil {
		return nil
	}
	return data
}
