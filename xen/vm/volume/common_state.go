package volume

import (
	"holdfast/engine/model"
	"holdfast/engine/pool"
)

// This file has the history on which disk.Copy.KeepUntouched and the referee rely. The state that two copies had in common is named by
// their branch.

// commonState is what an opening has found, if a guest could have been booted from either copy then. Otherwise it is zero.
type commonState struct {
	branch uint64
	config pool.Config
	record *model.CopyRecord
}

// findCommonState asks both the log and the record of a copy that has just been opened.
func (v *Volume) findCommonState(record *model.CopyRecord, checkpointed bool) commonState {
	c := v.env.Config()
	// With checkpoints the copies differ by the flushed writes of an epoch, so a mixture of them is no state that a disk could have.
	mirrored := c.InSync.Len() > 1 && c.Level != model.LevelFT && !checkpointed
	// A guest that is running relies on unflushed writes too, which the other copy may yet lose.
	if !mirrored || v.guest.Domains().Running || record == nil || record.Private || record.Partial {
		return commonState{}
	}
	return commonState{record.Newest().ID, c, new(*record)}
}

// noteCheckpoints records that a guest below level ft has checkpoints, as at the end of a live migration. The log does not show that.
// Its next writes wait for the record.
func (v *Volume) noteCheckpoints() {
	c := v.env.Config()
	if c.Level == model.LevelFT || v.copy.open == nil || v.copy.checkpointsIn == c.Gen {
		return
	}
	v.copy.checkpointsIn = c.Gen
	running := v.io.running
	running.Add(1) // the copy is not closed meanwhile
	stored := addJob(v.recorder, func() {
		defer running.Done()
		v.env.Failed("store the record of the copy", v.opener.record.noteCheckpoints())
	})
	v.io.set(func() { <-stored })
}

func (r *openRecord) noteCheckpoints() error {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.stored.Checkpointed = r.stored.Newest().ID
	return r.stored.write(r.place)
}

func (r *storedRecord) ranWithCheckpoints() bool {
	return r.Checkpointed != 0 && r.Checkpointed == r.Newest().ID
}

// reviewCommonState forgets it at level ft. The log may not have caught up with that level when the copy was opened.
func (v *Volume) reviewCommonState() {
	if v.copy.common.branch != 0 && v.env.Config().Level == model.LevelFT {
		v.copy.common = commonState{}
	}
}

// sourceState returns the state that the open copy had in common with the target of its resync, or 0.
func (v *Volume) sourceState() uint64 {
	then, now := &v.copy.common.config, v.env.Config()
	samePair := now.Homes == then.Homes && now.Since == then.Since && now.Level == then.Level && now.Gen.Era() == then.Gen.Era()
	if !samePair || now.Primary != v.node.Self() { // a guest on the other host may have been running all the time
		return 0
	}
	return v.copy.common.branch
}

// targetState returns the state that the open copy had before a resync began to overwrite it, or 0 if that is in doubt.
func (v *Volume) targetState(proof *model.Proof) uint64 {
	if proof == nil || proof.Copy == nil || proof.Source == nil || v.copy.open == nil || v.copy.open.Lost() {
		return 0
	}
	return branchBefore(proof.Source, proof.Copy)
}

// branchBefore returns the newest branch of the target of a resync, or 0 if that is not the source's to go by.
func branchBefore(source, target *model.CopyRecord) uint64 {
	newest := target.Newest()
	if givenUp := source.Chosen > newest.Gen; givenUp || target.Foreign {
		return 0
	}
	return newest.ID
}
