package scrub

import (
	"context"
	"maps"
	"slices"
	"time"

	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/disk/sums"
	"holdfast/xen/vm/volume"
)

// suspects are the blocks of an extent that were bad or different, by their index in it.
type suspects map[int]*suspect

type suspect struct {
	wasBad     []string     // the hosts on which it was in some read
	difference *observation // the first in which it was intact on both copies, and differed; nil: there was none
	outcome    v1.ScrubFinding_Outcome
	hosts      []string // that the outcome is about
	settled    bool     // it is intact and equal; without an outcome, nothing was wrong
	wasSettled bool     // a block that keeps going bad again must not prolong the wait
}

// observation is what the two copies in sync have said about a block.
type observation struct {
	sums     [2]uint32
	rewrites [2]int
}

func observe(pair []*cursor, x uint32, block int) (o observation) {
	for i, c := range pair {
		if read := c.extents[x].Sums; block < len(read) {
			o.sums[i] = read[block]
		}
		o.rewrites[i] = c.rewrites[x]
	}
	return o
}

// judgeFirstRead takes an extent that all copies have just read.
func (s *sweep) judgeFirstRead(x uint32) {
	blocks := suspects{}
	if pair := s.pair(); pair != nil {
		for block := range max(len(pair[0].extents[x].Sums), len(pair[1].extents[x].Sums)) {
			if o := observe(pair, x, block); o.sums[0] != o.sums[1] {
				blocks[block] = &suspect{}
			}
		}
	}
	if s.judge(x, blocks); len(blocks) > 0 {
		s.unsettled[x] = blocks
	}
}

// judge updates the suspects of an extent after a read, which it then forgets. It reports whether it has settled any.
func (s *sweep) judge(x uint32, blocks suspects) (progress bool) {
	for _, c := range s.cursors {
		for _, block := range slices.Concat(c.bad[x], c.extents[x].Bad) {
			if blocks[block] == nil {
				blocks[block] = &suspect{}
			}
			b := blocks[block]
			b.settled = false
			if !slices.Contains(b.wasBad, c.Host) {
				b.wasBad = append(b.wasBad, c.Host)
			}
		}
	}
	for block, b := range blocks {
		if !b.settled {
			s.judgeBlock(x, block, b)
			progress = progress || b.settled && !b.wasSettled
			b.wasSettled = b.wasSettled || b.settled
		}
	}
	for _, c := range s.cursors {
		delete(c.extents, x)
		delete(c.rewrites, x)
		delete(c.bad, x)
	}
	return progress
}

func (s *sweep) judgeBlock(x uint32, block int, b *suspect) {
	var badOn []string
	isLost := len(s.Skipped) == 0
	for _, c := range s.cursors {
		isBad := slices.Contains(c.extents[x].Bad, block)
		if c.abandoned != "" { // no repair will be seen there
			isBad, isLost = slices.Contains(b.wasBad, c.Host), false
		}
		if isBad {
			badOn = append(badOn, c.Host)
		} else if c.InSync {
			isLost = false
		}
	}
	hasCopyInSync := slices.ContainsFunc(s.cursors, func(c *cursor) bool { return c.InSync })
	switch pair := s.pair(); {
	case isLost && hasCopyInSync:
		b.outcome, b.hosts = v1.ScrubFinding_LOST, badOn
	case badOn != nil:
		b.outcome, b.hosts = v1.ScrubFinding_CORRUPT, badOn
	case pair == nil:
		b.settle(nil)
	default:
		b.compare(pair, observe(pair, x, block))
	}
}

// compare judges a block that is intact on both copies.
func (b *suspect) compare(pair []*cursor, now observation) {
	if b.difference == nil {
		b.difference = &now
	}
	var rewritten []string
	changed := 0
	for i, c := range pair {
		if now.sums[i] == b.difference.sums[i] {
			continue
		}
		changed++
		if now.rewrites[i] > b.difference.rewrites[i] {
			rewritten = append(rewritten, c.Host)
		}
	}
	if now.sums[0] == now.sums[1] || changed == len(pair) {
		b.settle(rewritten)
		return
	}
	b.outcome, b.hosts = v1.ScrubFinding_DIFFERENT, []string{pair[0].Host, pair[1].Host}
}

// settle ends the suspicion. rewritten are the hosts on which the engine has replaced the block because it differed.
func (b *suspect) settle(rewritten []string) {
	b.settled, b.outcome, b.hosts = true, v1.ScrubFinding_OUTCOME_UNSPECIFIED, slices.Concat(b.wasBad, rewritten)
	if len(b.hosts) > 0 {
		b.outcome = v1.ScrubFinding_REPAIRED
	}
}

// settle reads the unsettled extents again for as long as that settles some blocks, and adds all of them to the result.
func (s *sweep) settle(ctx context.Context) {
	extents := slices.Sorted(maps.Keys(s.unsettled))
	waiting := slices.Clone(extents)
	for round, progressAt := 0, time.Now(); ctx.Err() == nil && len(s.active()) > 0; round++ {
		waiting = slices.DeleteFunc(waiting, func(x uint32) bool { return !s.unsettled[x].any(isUnsettled) })
		if len(waiting) == 0 || round > 1 && time.Since(progressAt) >= repairPatience {
			break
		}
		if round > 0 {
			pause(ctx)
		}
		for _, x := range waiting {
			blocks := s.unsettled[x]
			readAll(ctx, s.active(), volume.ScrubRequest{From: x, To: x + 1, Repair: round == 0, Compare: blocks.any(isDifferent)})
			if ctx.Err() != nil {
				break
			}
			if s.judge(x, blocks) || round == 0 { // the repairs have only just been asked for
				progressAt = time.Now()
			}
		}
	}
	for _, x := range extents {
		for _, block := range slices.Sorted(maps.Keys(s.unsettled[x])) {
			b := s.unsettled[x][block]
			if ctx.Err() != nil {
				b.dropVerdict()
			}
			s.record(int64(x)*s.Layout.Extent+int64(block)*sums.Block, b)
		}
	}
	clear(s.unsettled)
}

// dropVerdict takes back what only the end of the wait could have shown.
func (b *suspect) dropVerdict() {
	switch b.outcome {
	case v1.ScrubFinding_LOST:
		b.outcome = v1.ScrubFinding_CORRUPT
	case v1.ScrubFinding_DIFFERENT: // the guest may just have written it
		b.outcome = v1.ScrubFinding_OUTCOME_UNSPECIFIED
	}
}

func isUnsettled(b *suspect) bool { return !b.settled }

func isDifferent(b *suspect) bool { return b.outcome == v1.ScrubFinding_DIFFERENT }

func (blocks suspects) any(is func(*suspect) bool) bool {
	return slices.ContainsFunc(slices.Collect(maps.Values(blocks)), is)
}
