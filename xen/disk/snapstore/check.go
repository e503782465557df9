package snapstore

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"slices"
	"time"

	"holdfast/xen/disk/sums"
)

// ErrDamaged is wrapped for a snapshot with a bad block that could not be repaired.
var ErrDamaged = errors.New("it is damaged")

// Holder is the same snapshot on another host.
type Holder interface {
	// Survey is Snapshot.Survey.
	Survey(span Span) ([]BlockSums, error)
	// ReadAt is Snapshot.ReadAt for one block.
	ReadAt(disk int, block []byte, offset int64) error
}

// BlockFinder returns the block of a disk that a checksum and a digest identify, from outside the snapshot, or nil.
type BlockFinder func(disk string, offset int64, sum, digest sums.Sum) []byte

// Checker reads a snapshot, repairs it from other hosts, completes its checksums, and records the rest in its Health. It belongs to one
// goroutine, but a snapshot may have several at once.
type Checker struct {
	*Snapshot
	// Others must include the holders that cannot be reached. They may know better than a block that has no checksum here.
	Others []Holder
	// Find is asked for the blocks that no holder has. It may be nil.
	Find BlockFinder
	// Progress is called after each piece that was read, with its position. It may be nil, and may pause.
	Progress func(percent uint32)
	// Repaired counts the blocks.
	Repaired int

	buffer []byte
}

// Verify checks every block. It wraps ErrDamaged if a bad one is left.
func (c *Checker) Verify(ctx context.Context) error {
	defer c.record.save()
	began, summed := time.Now(), true
	for piece := range c.skippingHoles(0, c.pieces()) {
		postponed, err := c.check(ctx, piece)
		if err != nil {
			return err
		}
		summed = summed && !postponed
	}
	c.record.change(func(h *Health) { h.Summed, h.Verified = summed, began })
	if damaged := c.record.health().Damaged; len(damaged) > 0 {
		return fmt.Errorf("%w %s, and no reachable host has that data", ErrDamaged, c.describe(damaged[0]))
	}
	return nil
}

// Repair checks the pieces that are known to be damaged or to differ.
func (c *Checker) Repair(ctx context.Context) error {
	defer c.record.save()
	h := c.record.health()
	for _, piece := range slices.Concat(h.Damaged, h.Differing) {
		if _, err := c.check(ctx, piece); err != nil {
			return err
		}
	}
	return nil
}

// CompleteSums checks the pieces that lack checksums or digests. It ends at the first one that cannot get its checksums now.
func (c *Checker) CompleteSums(ctx context.Context) error {
	if c.record.health().Summed {
		return nil
	}
	defer c.record.save()
	for piece := range c.skippingHoles(0, c.pieces()) {
		if span := c.spanOf(piece); !c.isHole(span) && !c.lacksSums(span) && !c.lacksDigests(span) {
			continue
		}
		if postponed, err := c.check(ctx, piece); postponed || err != nil {
			return err
		}
	}
	c.record.change(func(h *Health) { h.Summed = true })
	return nil
}

// Scrub checks the pieces that are due by now if each round is to take a period. A round continues after a restart.
func (c *Checker) Scrub(ctx context.Context, now time.Time, period time.Duration) error {
	defer c.record.save()
	if began := c.record.health().ScrubBegan; began.IsZero() || began.After(now) { // the clock may have been set back
		c.record.change(func(h *Health) { h.ScrubBegan = now })
	}
	round, pieces := c.record.health(), c.pieces()
	due := int(float64(pieces) * min(1, float64(now.Sub(round.ScrubBegan))/float64(period)))
	for piece := range c.skippingHoles(round.Scrubbed, due) {
		if _, err := c.check(ctx, piece); err != nil {
			return err
		}
		c.record.change(func(h *Health) {
			if h.Scrubbed = piece + 1; h.Scrubbed == pieces {
				h.ScrubBegan, h.Scrubbed = now, 0
			}
		})
	}
	return nil
}

// skippingHoles yields the pieces from first to before end. Of a run of holes it yields only the last, and those with findings.
func (c *Checker) skippingHoles(first, end int) iter.Seq[int] {
	return func(yield func(int) bool) {
		for piece := first; piece < end; {
			span := c.spanOf(piece)
			last := min(end, piece+max(1, int(c.SparseBytes(span.Disk, span.Offset)/PieceBytes))) - 1
			for h := c.record.health(); piece <= last; piece++ {
				_, damaged := slices.BinarySearch(h.Damaged, piece)
				_, differing := slices.BinarySearch(h.Differing, piece)
				if (piece == last || damaged || differing) && !yield(piece) {
					return
				}
			}
		}
	}
}

// check mends one piece, and records the outcome. postponed says that some of its blocks cannot get their checksums now.
func (c *Checker) check(ctx context.Context, piece int) (postponed bool, err error) {
	if err := context.Cause(ctx); err != nil {
		return false, err
	}
	span := c.spanOf(piece)
	hole := c.isHole(span)
	var left findings
	c.record.checking.Lock()
	if !hole {
		left, err = c.repair(span)
	}
	c.record.change(func(h *Health) {
		h.Damaged = withPiece(h.Damaged, piece, left.damaged)
		if left.differing || !left.postponed { // a difference does not end because the other host is silent
			h.Differing = withPiece(h.Differing, piece, left.differing)
		}
		h.Summed = h.Summed && !left.postponed
	})
	c.record.checking.Unlock()
	if err != nil && left.damaged {
		return false, fmt.Errorf("%w %s, and the repair has failed: %w", ErrDamaged, c.describe(piece), err)
	}
	if c.Progress != nil && !hole {
		c.Progress(uint32(100 * (piece + 1) / c.pieces()))
	}
	return left.postponed, nil
}
