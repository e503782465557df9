package volume

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"holdfast/engine/mirror"
	"holdfast/engine/model"
	"holdfast/xen/disk"
	"holdfast/xen/disk/device"
	"holdfast/xen/disk/sums"
	"holdfast/xen/internal/core/events"
)

// After a power cut, a block that contradicts its voided checksum is doubtful. Before the guest first uses it, and before a resync
// overwrites the other copy's version, the referee fetches that version if it differs:
//
//	the old checksum vouches for it, and the guest could have been booted from it   it wins, and this copy's version is saved
//	otherwise                                                                       it is saved
//
// Every power cut leaves such differences, and no record can tell them from damage without a sync for each write. So a to-do needs two
// things: the difference looks like damage, and the other copy was in sync. An outdated copy differs by all later writes, so only those of
// its versions are saved that look like damage.

const (
	// doubtsPerRequest bounds a BlockRequest.
	doubtsPerRequest = 256
	// mostInterrupted is how many differences an opening looks into that do not look like damage. Beyond that, the cut has evidently
	// interrupted a guest that was writing much.
	mostInterrupted = 256
	// mostFlippedBytes is in how many bytes the versions of a block that looks damaged differ. Writes seldom change so few.
	mostFlippedBytes = 4

	// refereePause is how long a guest's reads do not ask again after the other host has failed to answer.
	refereePause = 30 * time.Second
	refereeRetry = 100 * time.Millisecond
)

// errUndecided is wrapped when the other copy's versions of doubtful blocks could not be fetched or saved. That is no fault of this copy.
var errUndecided = errors.New("doubtful blocks are still undecided")

// DoubtfulBlock describes what the host that asks has in such a block.
type DoubtfulBlock struct {
	Number      int64            `json:"number"`
	Fingerprint disk.Fingerprint `json:"fingerprint"`
}

// referee serves one opening of the copy. Any goroutine but the loop may call its methods.
type referee struct {
	v         *Volume
	paired    bool          // both copies were in sync at the opening
	ioTimeout time.Duration // the mirror's

	interrupted  atomic.Int64 // differences so far that do not look like damage
	pausedUntil  atomic.Pointer[time.Time]
	saidReplaced atomic.Bool
	saidKept     atomic.Bool
}

// hearing is what the loop knows when the referee asks the other host.
type hearing struct {
	geometry
	other  model.NodeID
	common *model.CopyRecord // of this copy when it was opened; nil: the other one's versions must not win
}

// judge is a disk.Referee. A guest's request may have to wait for a resync's call and then for its own, so both together must end before
// the engine takes the disk for stalled.
func (r *referee) judge(c *disk.Copy, doubts []disk.Doubt, needed bool) error {
	patience := r.ioTimeout / 4
	if needed {
		patience = r.ioTimeout / 2
	} else if until := r.pausedUntil.Load(); until != nil && time.Now().Before(*until) {
		return errUndecided
	}
	ctx, cancel := context.WithTimeout(r.v.node.Context(), patience)
	defer cancel()
	for batch := range slices.Chunk(doubts, doubtsPerRequest) {
		if err := r.judgeBatch(ctx, c, batch); err != nil {
			return fmt.Errorf("%w: %w", errUndecided, err)
		}
	}
	return nil
}

func (r *referee) judgeBatch(ctx context.Context, c *disk.Copy, doubts []disk.Doubt) error {
	h, reply, err := r.ask(ctx, doubts)
	if err != nil {
		return err
	}
	permit := h.overrulePermit(r.v.node.Self(), reply.Record)
	for i := range doubts {
		other := reply.Versions[doubts[i].At/sums.Block]
		if len(other) != len(doubts[i].Data) {
			continue
		}
		if err := ctx.Err(); err != nil { // each decision takes several flushes
			return err
		}
		if err := r.decide(c, h, permit, &doubts[i], other); err != nil {
			return err
		}
	}
	return nil
}

func (r *referee) ask(ctx context.Context, doubts []disk.Doubt) (*hearing, *BlockReply, error) {
	v := r.v
	q := &BlockRequest{VM: v.env.ID, AnyDifference: r.paired && r.interrupted.Load() < mostInterrupted}
	for _, d := range doubts {
		q.Doubts = append(q.Doubts, DoubtfulBlock{d.At / sums.Block, disk.FingerprintOf(d.Data)})
	}
	for {
		var h *hearing
		if err := v.node.Do(func() { h = v.hearing() }); err != nil {
			return nil, nil, err
		}
		if h == nil {
			return nil, nil, errors.New("its host is unreachable")
		}
		reply, err := v.store.cfg.FetchBlocks(ctx, h.other, q)
		if err == nil {
			return h, reply, nil
		}
		if ctx.Err() != nil || !v.node.Sleep(refereeRetry) { // it may be opening its copy
			r.pausedUntil.Store(new(time.Now().Add(refereePause)))
			return nil, nil, err
		}
	}
}

// hearing returns nil if there is no other copy to ask.
func (v *Volume) hearing() *hearing {
	c, self := v.env.Config(), v.node.Self()
	h := &hearing{geometry: v.geometry, other: c.Homes.Other(self)}
	if heard, _ := v.node.Reach(); !c.Homes.Has(self) || !heard.Has(h.other) {
		return nil
	}
	if v.sourceState() != 0 && !v.offline.source { // the source of a VM that is off is only read
		h.common = v.copy.common.record
	}
	return h
}

// overrulePermit is R11's proof with the roles exchanged: the other copy has all that was acknowledged on this one when it was opened.
func (h *hearing) overrulePermit(self model.NodeID, other *model.CopyRecord) (permit mirror.Permit) {
	if h.common == nil || other == nil || branchBefore(h.common, other) != h.common.Newest().ID {
		return permit
	}
	source := *other
	source.Partial = false // its resync has not reached a block that is still doubtful
	permit, _ = mirror.Gate(&model.Proof{Host: self, Copy: h.common, Source: &source})
	return permit
}

// decide takes the other copy's version of a doubtful block.
func (r *referee) decide(c *disk.Copy, h *hearing, permit mirror.Permit, d *disk.Doubt, other []byte) error {
	damaged := looksDamaged(d.Data, other)
	if !damaged && (!r.paired || r.interrupted.Add(1) > mostInterrupted) {
		return nil
	}
	if permit.Check() == nil && d.Untouched && d.Vouches(other) && r.overrule(c, h, permit, d, other) {
		return nil
	}
	return r.keep(h, disk.Version{At: d.At, Data: other}, damaged && r.paired)
}

// overrule gives a doubtful block the other copy's version, and reports whether it did. The records cannot show that the other disk has
// ignored a flush, so the version that loses is saved first.
func (r *referee) overrule(c *disk.Copy, h *hearing, permit mirror.Permit, d *disk.Doubt, other []byte) bool {
	v := r.v
	where, path, err := v.saveInterrupted(&h.geometry, d.Version)
	replaced := false
	if err == nil {
		replaced, err = overruleBlock(permit, c, d, other)
	}
	v.env.Failed("replace a doubtful block", err)
	if err != nil || !replaced {
		return false
	}
	if looksDamaged(d.Data, other) || !r.saidReplaced.Swap(true) {
		v.node.Soon(func() { v.env.Say(events.DoubtReplaced, where, path) })
	}
	return true
}

// keep saves the other copy's version of a doubtful block, unless that is zeros. If one that needs an operator cannot be saved, the resync
// waits, as it would for space on its target.
func (r *referee) keep(h *hearing, version disk.Version, needsOperator bool) error {
	v := r.v
	if device.IsBlank(version.Data) || exists(v.versionPath(&h.geometry, version)) {
		return nil
	}
	if needsOperator {
		where, path, err := v.saveVersion(&h.geometry, version)
		v.env.Failed("save the other version of a doubtful block", err)
		if err == nil {
			v.node.Soon(func() { v.env.Say(events.DoubtKept, where, path) })
		}
		return err
	}
	where, path, err := v.saveInterrupted(&h.geometry, version)
	v.env.Failed("save the other version of an interrupted write", err)
	if err == nil && !r.saidKept.Swap(true) {
		v.node.Soon(func() { v.env.Say(events.InterruptedKept, where, path) })
	}
	return nil
}

// looksDamaged reports whether two versions of a block differ in only a few bytes of one sector.
func looksDamaged(a, b []byte) bool {
	flipped := 0
	for i := range a {
		if a[i] != b[i] {
			flipped++
		}
	}
	return flipped <= mostFlippedBytes && disk.FingerprintOf(a).Distance(disk.FingerprintOf(b)) == 1
}

// answerDoubts answers another host's referee from the open copy. It is not for the loop.
func (v *Volume) answerDoubts(ctx context.Context, q *BlockRequest) (*BlockReply, error) {
	if len(q.Doubts) > doubtsPerRequest {
		return nil, errors.New("the request asks for too much at once")
	}
	reply := &BlockReply{Versions: map[int64][]byte{}}
	var result <-chan error
	if err := v.node.Do(func() {
		trusted := v.copy.open != nil && !v.copy.open.Lost() && !v.node.Engine().StaleWhileOff(v.env.ID)
		result = v.startDetached(func(c *disk.Copy) error {
			for _, d := range q.Doubts {
				data := c.PeekBlock(d.Number)
				sectors := d.Fingerprint.Distance(disk.FingerprintOf(data))
				wanted := sectors == 1 || sectors > 1 && q.AnyDifference
				if data != nil && wanted {
					reply.Versions[d.Number] = data
				}
			}
			if record := v.opener.record.get(); trusted && !record.ranWithCheckpoints() {
				reply.Record = &record.CopyRecord
			}
			return nil
		})
	}); err != nil {
		return nil, err
	}
	select {
	case err := <-result:
		return reply, err
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}
