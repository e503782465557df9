package volume

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"holdfast/engine/model"
	"holdfast/xen/disk"
	"holdfast/xen/disk/sums"
)

// A VM may stay off after a power cut. No referee has judged the doubtful blocks of its closed copy then, and a snapshot, clone or backup
// of that would keep their damage for good.

// checkClosedDoubts fails if another copy in sync shows that a doubtful block looks damaged. Like a guest's read, it goes on without an
// answer. It is not for the loop.
func (v *Volume) checkClosedDoubts(ctx context.Context, c *disk.Closed, g *geometry) error {
	var others model.NodeSet
	if err := v.node.Do(func() {
		heard, _ := v.node.Reach()
		others = heard & v.env.Config().InSync.Without(v.node.Self())
	}); err != nil || others.Empty() {
		return err
	}
	for x, ok := c.Marked().Next(0); ok; x, ok = c.Marked().Next(x + 1) {
		doubts, err := c.Doubts(x)
		if err != nil && !errors.Is(err, disk.ErrWrong) { // any use of a corrupt block reports that
			return err
		}
		for batch := range slices.Chunk(doubts, doubtsPerRequest) {
			q := &BlockRequest{VM: v.env.ID, Doubts: describeDoubts(batch), WhileOff: true}
			reply, unanswered := v.store.cfg.FetchBlocks(ctx, others.First(), q)
			if unanswered != nil {
				return ctx.Err()
			}
			for _, d := range batch {
				if d.Other = reply.Versions[d.At/sums.Block]; len(d.Other) == len(d.Data) && looksDamaged(d) {
					return fmt.Errorf("its copies differ at %s since a power cut, and one looks damaged: start the VM once", g.describe(d.At))
				}
			}
		}
	}
	return nil
}

func describeDoubts(doubts []disk.Doubt) (blocks []DoubtfulBlock) {
	for _, d := range doubts {
		blocks = append(blocks, DoubtfulBlock{d.At / sums.Block, disk.Fingerprint(d.Data)})
	}
	return blocks
}
