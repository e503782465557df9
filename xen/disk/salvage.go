package disk

import (
	"errors"
	"slices"

	"holdfast/xen/disk/sums"
)

// A reader that must get past a bad block takes what is left of it, and looks for its data elsewhere.

// Remains is what a copy still has of a bad block.
type Remains struct {
	BadBlock
	// Found is what the device has there, or nil if it cannot read that. Only the sectors that are Written count.
	Found []byte
}

func newRemains(number int64, one hole, found []byte) *Remains {
	if found == nil && one.Written != 0 { // the checksum is older than those writes
		one.Sum, one.Digest, one.Written = untold, 0, 0
	}
	return &Remains{BadBlock{number, one.Sum, one.Digest, one.Shared, one.MayBeNewer, one.Written}, found}
}

// MayBeBadBlock reports whether the error of a read may concern only some of its blocks.
func MayBeBadBlock(err error) bool { return errors.Is(err, ErrWrong) || errors.Is(err, errUnread) }

// WrongAt returns the position of the first block for which an error wraps ErrWrong.
func WrongAt(err error) (at int64, found bool) {
	if d, is := errors.AsType[damage](err); is {
		return d[0].block * sums.Block, true
	}
	return 0, false
}

// Salvage reads one block like Peek. It returns its remains instead if it is bad, and an error if the device fails as a whole.
func (c *Copy) Salvage(number int64) ([]byte, *Remains, error) {
	s, data := span{number, number}, c.blockBuffer(number)
	err := c.Peek(uint64(number*sums.Block/Sector), data)
	if err == nil {
		return data, nil, nil
	}
	unread := errors.Is(err, errUnread) && hasBadSector(c.data, c.head.Size, number)
	if !unread && !errors.Is(err, ErrWrong) {
		return nil, nil, err
	}
	c.busy.take(s)
	defer c.busy.release(s)
	one, listed := c.holes.within(s)[number]
	if !listed {
		known, digests, err := c.sums.readBoth(s)
		if err != nil {
			return nil, nil, err
		}
		one = newHole(known[0], digests[0])
	}
	if unread || one.Unread || !c.readsInto(data, number*sums.Block) {
		data = nil
	}
	return nil, newRemains(number, one, data), nil
}

// Salvage is like Copy.Salvage.
func (c *Closed) Salvage(number int64) ([]byte, *Remains, error) {
	at := number * sums.Block
	data := make([]byte, min(sums.Block, c.head.Size-at))
	one, listed := c.bad[number]
	switch err := c.read(data, at); {
	case err == nil:
		return data, nil, nil
	case errors.Is(err, errUnread) && (one.Unread || hasBadSector(c.data, c.head.Size, number)):
		data = nil
	case !errors.Is(err, ErrWrong):
		return nil, nil, err
	}
	if !listed {
		known, digests := make([]sums.Sum, 1), make([]sums.Sum, 1)
		if err := c.sums.Read(number, known); err != nil {
			return nil, nil, err
		}
		c.correct(number, known)
		_ = c.Digests(number, digests) // most blocks are identified without one
		one = newHole(known[0], digests[0])
	}
	return nil, newRemains(number, one, data), nil
}

// HasBadBlock reports whether a range has a block that was known to be bad when the copy was opened.
func (c *Closed) HasBadBlock(at, size int64) bool {
	for number := range c.bad {
		if at/sums.Block <= number && number*sums.Block < at+size {
			return true
		}
	}
	return false
}

// IsWritten reports whether one of the block's sectors was written since the block went bad, and so is intact.
func (r *Remains) IsWritten(sector int) bool { return r.Written>>sector&1 != 0 }

// Complete returns the block with other data in the sectors that are not intact.
func (r *Remains) Complete(data []byte) []byte {
	data = slices.Clone(data)
	for i := range len(data) / Sector {
		if r.IsWritten(i) {
			copy(data[i*Sector:][:Sector], r.Found[i*Sector:])
		}
	}
	return data
}
