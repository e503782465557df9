package campaign

import (
	"bytes"
	"cmp"
	"fmt"
)

// A guest discards only scratch data, which it writes behind the block of a slot. So no write of the ledger is ever given up, and a
// discard that hits the wrong place loses one.

// scratch returns the data that a guest writes and discards just before a write.
func (x *write) scratch() []byte {
	block := make([]byte, blockSize)
	copy(block, fmt.Sprint("scratch data before write ", x.number))
	return block
}

// discardBefore discards the rest of the slot that a write is about to go to.
func (g *guest) discardBefore(d *guestDisk, x *write) bool {
	at, rest := int64(x.slot)*slotSize+blockSize, make([]byte, blockSize)
	done := g.request(d, func(c diskClient) error {
		if err := c.Write(at, x.scratch()); err != nil {
			return err
		}
		if err := c.Trim(at, slotSize-blockSize); err != nil {
			return err
		}
		return cmp.Or(c.Read(at, rest), c.Flush())
	})
	x.afterDiscard = !bytes.Equal(rest, x.scratch()) // a discard is a hint, which both copies may ignore
	return done
}

// checkDiscarded demands that a slot in which a guest has found a write lacks what was discarded before that.
func (g *guest) checkDiscarded(found *write, slot []byte) {
	if found.afterDiscard && bytes.HasPrefix(slot[blockSize:], found.scratch()) {
		g.m.w.violate(RuleStale, "%s reads data that were discarded before %v", g, found)
	}
}
