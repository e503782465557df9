package volume

import (
	"cmp"
	"errors"
	"fmt"

	"holdfast/engine/model"
	"holdfast/xen/api"
	"holdfast/xen/base/worker"
	"holdfast/xen/disk"
	"holdfast/xen/vm/recovery"
)

// A recovery copy is a copy like that of a home, in the same folder, with a journal in front of it. So a fail-over moves no data: the
// engine just opens the copy as the VM's own.

// recoveryCopy is the state of a host that has the VM's recovery copy. It belongs to the loop.
type recoveryCopy struct {
	queue   *worker.Queue     // has the journal
	opening uint64            // the ID of the newest EffectRecoveryOpen; answers for earlier ones are dropped
	journal *recovery.Journal // usable as long as copy is the volume's open one
	copy    *disk.Copy
	inbox   recoveryInbox
	err     error // why the journal has failed, until a point is applied again
}

// openRecovery performs an EffectRecoveryOpen.
func (v *Volume) openRecovery(e *model.Effect) {
	id, g, ioFailed := e.ID, v.beginOpening(), v.copy.ioFailed
	opt := recovery.Options{Since: e.Gen, Preserve: v.env.Config().Former.Has(v.node.Self())}
	unguarded := v.offline.baseline != nil // it may have been changed from dom0 while the VM was off
	v.offline.drop()
	v.closeCopy(func(o *opener) {
		o.close((*disk.Copy).Close)
		o.detachLeftovers(g.disks, false)
		o.place.Failed, o.place.Stale, o.place.Beside = ioFailed, false, o.place.Beside || unguarded
		record, err := o.openRecovery(&g, opt)
		if errors.Is(err, errNotWanted) {
			return
		}
		c, j := o.copy, o.journal
		v.node.Post(func() { v.recoveryOpened(id, c, j, record, err) })
	})
	v.copy.request, v.recovery.opening = id, id
	v.recovery.inbox.clear()
}

// openRecovery opens the copy and its journal.
func (o *opener) openRecovery(r *role, opt recovery.Options) (*model.CopyRecord, error) {
	o.place.Supersedes = opt.Since
	c, record, err := o.open(r)
	if err != nil {
		return record, err
	}
	opt.Blank = record.Partial && !recovery.HasPoint(o.place)
	// A former home may have a checkpoint journal, which must never be replayed over a recovery point.
	if err = o.held.Settle(c, true); err == nil {
		o.journal, err = recovery.Open(o.place, c, opt)
	}
	if err != nil {
		o.close((*disk.Copy).Abandon)
	}
	return record, err
}

func (v *Volume) recoveryOpened(id uint64, c *disk.Copy, j *recovery.Journal, record *model.CopyRecord, err error) {
	v.noteOpenResult(err)
	ev := model.Event{Kind: model.EventRecoveryOpened, VM: v.env.ID, ID: id, Flags: model.FlagError, Copy: record}
	if err == nil && id == v.copy.request {
		v.copy.open, v.copy.ioFailed, v.record.err = c, false, nil
		v.recovery.copy, v.recovery.journal = c, j
		point := j.Point()
		ev.Flags, ev.Gen, ev.Epoch, ev.Maker = 0, point.History, point.Number, point.Maker
	}
	v.node.Step(&ev)
}

// checkRecoveryFiles closes a recovery copy that has lost a file, so that it is made anew. Writes to a deleted file succeed, but a
// fail-over would not find them.
func (v *Volume) checkRecoveryFiles() {
	c, r, o := v.copy.open, v.role(), v.opener
	if c == nil || c != v.recovery.copy {
		return
	}
	o.queue.AddOnce("recovery files", func() {
		missing := o.missingFiles(&r, &r.head)
		if len(missing) == 0 {
			return
		}
		v.node.Post(func() {
			if v.copy.open == c && v.env.Config().Recovery == v.node.Self() {
				v.env.Failed("keep the recovery copy", fmt.Errorf("%s is missing", missing[0]))
				v.closeCopy(func(o *opener) { o.close((*disk.Copy).Close) })
				v.node.Step(&model.Event{Kind: model.EventClosed, VM: v.env.ID})
			}
		})
	})
}

// onJournal runs a job after all earlier ones, and before the copy is closed. done gets the result outside the loop, and must not block.
func (v *Volume) onJournal(job func(*recovery.Journal) error, done func(error)) {
	r := &v.recovery
	if v.copy.open == nil || v.copy.open != r.copy {
		done(errNotOpen)
		return
	}
	j, fence := r.journal, v.io
	fence.running.Add(1)
	r.queue.Add(func() {
		<-fence.lifted
		err := job(j)
		fence.running.Done()
		done(err)
	})
}

// storeEntry performs an EffectRecoveryStore. The journal remembers a failure for the next seal.
func (v *Volume) storeEntry(e *model.Effect) {
	inbox, whole, extent := &v.recovery.inbox, e.Flags.Has(model.FlagFull), e.Count
	entry := recovery.Entry{Seq: e.Seq, Sector: e.IO.Sector, Count: e.IO.Count, Payload: inbox.take(e.Session, e.Seq)}
	cost, permit := max(len(entry.Payload), minBacklogCost), v.overwritePermit(e)
	inbox.backlog.add(cost)
	g, proof, history := v.geometry, e.Proof, v.env.Config().History
	store := func(j *recovery.Journal) error {
		if whole {
			if j.Point().History == history {
				proof = nil // the first point has replaced all that a former home had of its own
			}
			contradicted, others, err := j.Unvouched(extent, entry.Payload, v.mayBeUnrecorded(&g, proof))
			if err = cmp.Or(err, v.saveOwn(&g, contradicted, others)); err != nil {
				return j.Fail(err)
			}
		}
		return storeInJournal(permit, j, entry, whole, extent)
	}
	v.onJournal(store, func(err error) {
		if inbox.backlog.add(-cost); err != nil {
			v.node.Soon(func() { v.journalFailed(err) })
		}
	})
}

func (v *Volume) dropUnsealed(*model.Effect) { v.onJournal((*recovery.Journal).Drop, func(error) {}) }

func (v *Volume) sealPoint(e *model.Effect) {
	last, point := e.Seq, recovery.Point{History: e.Gen, Number: e.Epoch, Maker: model.Gen(e.ID)}
	seal := func(j *recovery.Journal) error { return j.Seal(last, point) }
	v.onJournal(seal, v.answer(model.EventRecoverySealed, e.Epoch, api.StagePointSealed))
}

func (v *Volume) applyPoint(e *model.Effect) {
	v.onJournal((*recovery.Journal).Apply, v.answer(model.EventRecoveryApplied, e.Epoch, api.StagePointApplied))
}

// answer returns the function that gives the engine the result of a seal or an apply. The engine waits for that without a timeout, so it
// also gets one if something else has closed the copy.
func (v *Volume) answer(kind model.EventKind, point model.Epoch, stage api.Stage) func(error) {
	opening := v.recovery.opening
	return func(err error) {
		v.node.Soon(func() {
			if v.recovery.opening != opening {
				return
			}
			if err != nil {
				v.journalFailed(err)
			} else if v.env.At(stage); kind == model.EventRecoveryApplied {
				v.recovery.err = nil
			}
			v.node.Step(&model.Event{Kind: kind, VM: v.env.ID, Epoch: point, Flags: errorFlags(err)})
		})
	}
}

func (v *Volume) journalFailed(err error) {
	if errors.Is(err, errNotOpen) {
		return
	}
	if r := &v.recovery; r.err == nil || r.err.Error() != err.Error() {
		v.env.Failed("write the recovery copy", err)
		r.err = err
	}
	v.copy.ioFailed = true
}
