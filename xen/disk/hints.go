package disk

import (
	"cmp"
	"errors"
	"io/fs"
	"maps"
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

// judgedBlocks is how many blocks a resync shows the referee at a time. Each result is kept, so even a slow host does not stall it.
const judgedBlocks = 64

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

// HasVoidChecksums reports whether the opening has found checksums that count only as hints.
func (c *Copy) HasVoidChecksums() bool { return c.some && !c.noHints }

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

// hasHintsOfData reports whether the hints say that some blocks had other data than zeros.
func (c *Copy) hasHintsOfData(s span) bool {
	if c.noHints {
		return false
	}
	known, hints, err := c.sums.readBoth(s)
	if err != nil {
		return true
	}
	var zeros [sums.Block]byte
	for i, hint := range hints {
		if hint&^digestTag != unknownHint && contradictsHint(known[i], hint, zeros[:]) {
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
	// Other is the other copy's version, which the Referee fills in.
	Other []byte

	hint sums.Sum
}

// OtherMatchesHint reports whether the other copy's version is what the block had when it last got a checksum.
func (d *Doubt) OtherMatchesHint() bool {
	return len(d.Other) == len(d.Data) && matchesHint(d.hint, d.Other)
}

// Referee asks the other copy about doubtful blocks, which are in order, and may call Overrule for them. Unless it fails, their hints are
// dropped. forResync says that the other copy's version is about to be overwritten, so that the read fails with the Referee's error.
// Any other read goes on without an answer.
type Referee func(c *Copy, doubts []Doubt, forResync bool) error

// ErrNewCopy is a Referee's answer if the other copy has never had the blocks. The read goes on, and the hints stay for JudgeExtent.
var ErrNewCopy = errors.New("the other copy is new")

// JudgeExtent has another Referee than the copy's own look at the doubtful blocks of an extent, as for a resync.
func (c *Copy) JudgeExtent(x uint32, referee Referee) error {
	if x >= c.head.Extents {
		return nil
	}
	if hinted, err := c.hasHints(c.blocksOf(x)); err != nil || !hinted {
		return err
	}
	return c.judgeInSteps(c.blocksOf(x), referee)
}

func (c *Copy) hasHints(s span) (bool, error) {
	known, digests, err := c.sums.readBoth(s)
	if err != nil {
		return false, err
	}
	for i := range known {
		if digests[i] != 0 && !belongsTo(digests[i], known[i]) {
			return true, nil
		}
	}
	return false, nil
}

// SetReferee must precede the first use of the copy by several goroutines.
func (c *Copy) SetReferee(r Referee) { c.referee = r }

// Overrule durably gives some doubtful blocks the other copy's version. It needs at least one, and takes them in order. It returns those
// that it has left alone, because that version does not match the hint or somebody has used the block.
func (c *Copy) Overrule(doubts []Doubt) (left []Doubt, err error) {
	first, last := doubts[0], doubts[len(doubts)-1]
	size := last.At + int64(len(last.Data)) - first.At
	s, _, _ := c.span(first.At, int(size))
	c.busy.take(s)
	defer c.busy.release(s)
	for _, d := range doubts { // their extent need not be in the write intent any more
		c.sums.changes.note(span{d.At / sums.Block, d.At / sums.Block})
	}
	if err := c.sums.changes.sync(); err != nil {
		return nil, err
	}
	since := c.flusher.mark()
	for _, d := range doubts {
		if !d.OtherMatchesHint() || !c.isUntouched(d.At/sums.Block) {
			left = append(left, d)
		} else if err := c.writeTaken(d.At, sums.Data{Bytes: d.Other}, false); err != nil {
			return nil, err
		}
	}
	return left, c.syncRange(since, first.At, size)
}

// readIntact reads some blocks, and returns those that are not bad by their numbers. That is no use of them.
func (c *Copy) readIntact(s span) (map[int64][]byte, error) {
	data := make([]byte, min(c.head.Size, (s.last+1)*sums.Block)-s.first*sums.Block)
	err := c.read(s, s.first*sums.Block, data, true)
	bad, ok := recordedDamage(err)
	if !ok {
		return nil, err
	}
	blocks, number := map[int64][]byte{}, s.first
	for block := range slices.Chunk(data, sums.Block) {
		blocks[number] = block
		number++
	}
	for _, one := range bad {
		delete(blocks, one.block)
	}
	return blocks, nil
}

// findDoubts returns the doubtful ones among some blocks.
func (c *Copy) findDoubts(s span) (doubts []Doubt, err error) {
	blocks, err := c.readIntact(s)
	if err != nil {
		return nil, err
	}
	known, digests, err := c.sums.readBoth(s)
	if err != nil {
		return nil, err
	}
	bad := c.holes.within(s)
	for i := range known {
		number := s.first + int64(i)
		data := blocks[number]
		if _, isBad := bad[number]; !isBad && data != nil && contradictsHint(known[i], digests[i], data) {
			doubts = append(doubts, Doubt{Version: Version{number * sums.Block, data}, Untouched: c.isUntouched(number), hint: digests[i]})
		}
	}
	return doubts, nil
}

// Doubts returns the doubtful blocks of an extent.
func (c *Closed) Doubts(x uint32) (doubts []Doubt, err error) {
	if x >= c.head.Extents {
		return nil, nil
	}
	at := int64(x) * c.extent
	size := min(c.extent, c.head.Size-at)
	first, count := at/sums.Block, (size+sums.Block-1)/sums.Block
	known, digests := make([]sums.Sum, count), make([]sums.Sum, count)
	if err := c.sums.Read(first, known); err != nil {
		return nil, err
	}
	if err := c.Digests(first, digests); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	mayHaveHints := c.unreliable.Has(x)
	for i := range known {
		mayHaveHints = mayHaveHints || digests[i] != 0 && !belongsTo(digests[i], known[i])
	}
	if !mayHaveHints {
		return nil, nil
	}
	data := make([]byte, size)
	if _, err := c.ReadAt(data, at); err != nil {
		return nil, err
	}
	for i := range known {
		from := int64(i) * sums.Block
		block := data[from:min(size, from+sums.Block)]
		doubtful := contradictsHint(known[i], digests[i], block)
		if c.unreliable.Has(x) { // the next opening turns these checksums into hints
			doubtful = !matchesHint(cmp.Or(digests[i], known[i], unknownHint), block)
		}
		if doubtful {
			doubts = append(doubts, Doubt{Version: Version{at + from, block}})
		}
	}
	return doubts, nil
}

// judge has the referee decide about the doubtful blocks of a span, and then drops their hints.
func (c *Copy) judge(s span, referee Referee, forResync bool) error {
	c.judging.take(s)
	defer c.judging.release(s)
	if !forResync && !c.anyUntouched(s) {
		return nil
	}
	doubts, err := c.findDoubts(s)
	if err != nil || len(doubts) == 0 {
		return err
	}
	if referee != nil {
		err = referee(c, doubts, forResync)
	}
	if !forResync { // the caller is about to use them, so no later answer may change them
		for _, d := range doubts {
			c.touch(span{d.At / sums.Block, d.At / sums.Block})
		}
	}
	switch {
	case errors.Is(err, ErrNewCopy):
		return nil
	case err != nil:
		return err
	}
	return c.dropHints(s)
}

// judgeInSteps is judge for a resync.
func (c *Copy) judgeInSteps(s span, referee Referee) error {
	for first := s.first; first <= s.last; first += judgedBlocks {
		if err := c.judge(span{first, min(first+judgedBlocks-1, s.last)}, referee, true); err != nil {
			return err
		}
	}
	return nil
}

// judgeFirstUse has the referee look at the untouched blocks of a span before anybody gets their data, or builds on it. It leaves
// errors to that use.
func (c *Copy) judgeFirstUse(s span) {
	if c.referee != nil && c.untouched.extents != nil && c.see(s) == nil && c.mayHaveDoubts(s) {
		_ = c.judge(s, c.referee, false) // without an answer, the hints stay for the resync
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

// readJudged is readWhole for a resync. The referee has seen the doubtful blocks of what it returns.
func (c *Copy) readJudged(x uint32) (*extentRead, error) {
	r, damage := c.readWhole(x)
	if _, ok := recordedDamage(damage); !ok {
		return r, damage
	}
	if !r.hinted && !c.mayHaveDoubts(r.blocks) {
		return r, damage
	}
	// Even if nothing is doubtful now, a guest's read may have had a block replaced since readWhole.
	if err := c.judgeInSteps(r.blocks, c.referee); err != nil {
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

// Fingerprint returns a hash of a block. Unlike a CRC, it also tells apart the versions of a block that ends in its own.
func Fingerprint(block []byte) uint64 { return xxhash.Sum64(block) }

// PeekBlocks returns blocks by their numbers, for another copy's referee. It leaves out those that are bad or do not exist, and fails
// if the device as a whole does. That is no use of the blocks.
func (c *Copy) PeekBlocks(numbers []int64) (map[int64][]byte, error) {
	found, lastBlock := map[int64][]byte{}, (c.head.Size-1)/sums.Block
	var nearby map[int64][]byte // one read serves a block and those that follow it
	covered := span{0, -1}
	for _, number := range numbers {
		if number < 0 || number > lastBlock {
			continue
		}
		if number < covered.first || number > covered.last {
			covered = span{number, min(number+judgedBlocks-1, lastBlock)}
			nearby, _ = c.readIntact(covered)
		}
		if nearby == nil { // a block among them cannot be read
			alone, err := c.readIntact(span{number, number})
			if err != nil && !hasBadSector(c.data, c.head.Size, number) {
				return nil, err
			}
			maps.Copy(found, alone)
		} else if data := nearby[number]; data != nil {
			found[number] = data
		}
	}
	return found, nil
}
