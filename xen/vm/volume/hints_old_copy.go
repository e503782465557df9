package volume

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"slices"

	"holdfast/engine/model"
	"holdfast/xen/disk"
	"holdfast/xen/disk/intentlog"
)

// A host that stays off after a power cut is replaced, so no resync ever asks its copy about doubtful blocks. Their hints therefore
// outlast the first copy to the new host, and the old copy has the homes ask it before it is deleted. The extents in its own write
// intent are those in which the cut has voided their checksums.

const (
	// markedPerRequest bounds a BlockRequest, so that a slow disk answers it within one call.
	markedPerRequest = 8
	// mostMarked bounds the work before a deletion. It is several times the write intent of a copy that was in sync.
	mostMarked = 4096
)

// OfferVersions has some hosts save what the old copy here has in their doubtful blocks. After an error, the copy must stay for another
// attempt, which starts at the extent that this one has returned. It is not for the loop.
func (v *Volume) OfferVersions(ctx context.Context, hosts model.NodeSet, from uint32) (next uint32, err error) {
	var marked []uint32
	var unread error
	select {
	case <-addJob(v.opener.queue, func() { marked, unread = v.opener.markedExtents() }):
		if unread != nil {
			return from, fmt.Errorf("read its write-intent log: %w", unread)
		}
	case <-ctx.Done():
		return from, ctx.Err()
	}
	offered, _ := slices.BinarySearch(marked, from)
	for batch := range slices.Chunk(marked[offered:], markedPerRequest) {
		for host := range hosts.All() {
			if _, err := v.store.cfg.FetchBlocks(ctx, host, &BlockRequest{VM: v.env.ID, Former: v.node.Self(), Marked: batch}); err != nil {
				return batch[0], err
			}
		}
	}
	return from, nil
}

// markedExtents returns the write intent of the closed copy. The disks are not opened, so that a dead one keeps the copy only if a home
// has a doubtful block there.
func (o *opener) markedExtents() (marked []uint32, err error) {
	if o.copy != nil {
		return nil, errCopyReopens
	}
	_, state, err := o.place.ReadIntentLog()
	switch {
	case errors.Is(err, fs.ErrNotExist), errors.Is(err, intentlog.ErrNone):
		return nil, nil
	case err != nil:
		return nil, err
	}
	for x, ok := state.Marked.Next(0); ok && len(marked) < mostMarked; x, ok = state.Marked.Next(x + 1) {
		marked = append(marked, x)
	}
	return marked, nil
}

// judgeWithOldCopy answers OfferVersions. The old copy is outdated, so its versions are only saved. It is not for the loop.
func (v *Volume) judgeWithOldCopy(ctx context.Context, former model.NodeID, extents []uint32) error {
	if len(extents) > markedPerRequest {
		return errors.New("the request asks for too much at once")
	}
	var result <-chan error
	if err := v.node.Do(func() {
		r := &referee{v: v, former: former, paired: v.copy.cutInSync, ioTimeout: v.node.Settings().Mirror.IOTimeout}
		if v.copy.open == nil {
			result = v.opener.withClosed(func(c *disk.Closed) error { return r.judgeClosed(ctx, c, extents) })
			return
		}
		result = v.startDetached(func(c *disk.Copy) error {
			for _, x := range extents {
				if err := c.JudgeExtent(x, r.judge); err != nil {
					return err
				}
			}
			return nil
		})
	}); err != nil {
		return err
	}
	select {
	case err := <-result:
		return err
	case <-ctx.Done():
		return ctx.Err()
	}
}

// judgeClosed saves an old copy's versions of the doubtful blocks in some extents of a closed copy, which keeps its hints.
func (r *referee) judgeClosed(ctx context.Context, c *disk.Closed, extents []uint32) error {
	if r.v.opener.record.get().Serial == 0 { // only an opening knows, and a to-do is the safe side
		r.paired = true
	}
	c.Suspect = r.v.suspect // a bad block here would hold the offer up until the next scrub
	for _, x := range extents {
		doubts, err := c.Doubts(x)
		if err := errors.Join(err, ctx.Err()); err != nil {
			return err
		}
		if err := r.judge(nil, doubts, true); err != nil && !errors.Is(err, disk.ErrNewCopy) {
			return err
		}
	}
	return nil
}

// fillVersions answers doubts from a closed copy.
func (r *BlockReply) fillVersions(c *disk.Closed, doubts []DoubtfulBlock) error {
	for _, d := range doubts {
		data, err := c.PeekBlock(d.Number)
		if err != nil {
			return err
		}
		if data != nil && disk.Fingerprint(data) != d.Fingerprint {
			r.Versions[d.Number] = data
		}
	}
	return nil
}
