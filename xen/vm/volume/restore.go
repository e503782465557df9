package volume

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"holdfast/engine/mirror"
	"holdfast/engine/model"
	"holdfast/engine/pool"
	"holdfast/xen/core/events"
	"holdfast/xen/core/node"
	"holdfast/xen/disk"
	"holdfast/xen/disk/intentlog"
	"holdfast/xen/disk/layout"
)

// A restore is a keep-copy whose change Holdfast makes itself:
//
//	stage and verify ─► KeptCopy names the stage ─► write it to the closed copy ─► start from this copy ─► resync the other one
//	└─ undone after a failure ─┘                    └─ continued after a failure, by whichever daemon runs here ─┘
//
// From the document on, neither host opens its copy until the VM is started from this one. And whoever starts it, the opener
// first completes a restore that has begun.

// restoreRetry is the pause after a failure to write a backup to the copy.
const restoreRetry = 5 * time.Second

// restoreState is what the loop knows of restores.
type restoreState struct {
	staging bool           // an upload has a stage, which no document names yet
	swept   bool           // no stage is left to remove
	held    *disk.Baseline // see Stage.Hold

	id       string // of the restore that the rest is about
	percent  *atomic.Uint32
	written  bool
	err      error
	failedAt time.Time
}

// RestoreStatus says how far this host is with a restore.
type RestoreStatus struct {
	Percent uint32
	Written bool  // the copy is the backup, and the VM is to be started from it
	Err     error // why the last attempt has failed
}

// PendingChoice returns the document of a keep-copy or a restore that is decided, and after which the VM has not been started yet.
func PendingChoice(n *node.Node, c *pool.Config) (kept KeptCopy, pending bool) {
	waits := c.Off && c.Cause != pool.KindOff || c.Cause == pool.KindOn                    // its copies have changed, or it is being moved
	if c.VM == 0 || !n.Read(KeptCopyKey(c.VM), &kept) || !c.Off && !waits && !kept.Start { // without a VM, the key is one of the pool
		return kept, false
	}
	return kept, (kept.Restore == "" || c.InSync.Has(kept.Host)) && (c.Gen == kept.Gen || waits && c.Gen == kept.Gen+1)
}

// PendingRestore is PendingChoice for restores only.
func PendingRestore(n *node.Node, c *pool.Config) (kept KeptCopy, pending bool) {
	kept, pending = PendingChoice(n, c)
	return kept, pending && kept.Restore != ""
}

// ownPendingRestore is PendingRestore for one that is to be written on this host.
func (v *Volume) ownPendingRestore(c *pool.Config) (kept KeptCopy, pending bool) {
	kept, pending = PendingRestore(v.node, c)
	return kept, pending && kept.Host == v.node.Self()
}

// Restore returns the status of the restore with an ID.
func (v *Volume) Restore(id string) RestoreStatus {
	r := &v.restore
	if v.offline.baseline == nil {
		return RestoreStatus{Err: v.offline.notRemade}
	}
	if r.id != id {
		return RestoreStatus{}
	}
	return RestoreStatus{Percent: r.percent.Load(), Written: r.written, Err: r.err}
}

// BeganRestore reports whether this daemon has set out to write the restore with an ID, even if the copy was opened since.
func (v *Volume) BeganRestore(id string) bool { return v.restore.id == id }

// RestoreFailure returns why the last attempt at that has failed. A start that interrupts it completes it, which is no failure.
func (v *Volume) RestoreFailure() error {
	if errors.Is(v.restore.err, context.Canceled) {
		return nil
	}
	return v.restore.err
}

// stuckRestore returns why a pending restore cannot be written to the copy, or nil. The guard makes no checks meanwhile.
func (v *Volume) stuckRestore() error {
	err := v.RestoreFailure()
	if err == nil || !v.Closed() {
		return nil
	}
	if kept, pending := PendingRestore(v.node, new(v.env.Config())); !pending || kept.Restore != v.restore.id {
		return nil
	}
	return fmt.Errorf("its restore cannot continue: %w", err)
}

// advanceRestore writes the backup of a pending restore to the closed copy. It reports whether there is one, so that the guard does
// not take that for a change from dom0. The guard must have no job.
func (g *offlineGuard) advanceRestore(c *pool.Config) bool {
	v, r := g.v, &g.v.restore
	kept, pending := v.ownPendingRestore(c)
	if !pending || kept.Gen < g.baseline.Gen {
		return false
	}
	if r.id != kept.Restore {
		r.id, r.percent, r.written, r.err = kept.Restore, new(atomic.Uint32), false, nil
	}
	g.checksDone = g.checksWanted
	if r.written || r.err != nil && time.Since(r.failedAt) < restoreRetry {
		return true
	}
	v.loseImage(errors.New("the VM is being restored"))
	percent := r.percent
	permit, role := v.restorePermit(kept), v.role()
	g.run(func(ctx context.Context, o *opener) error {
		if err := o.admitRestored(role, kept.Restore); err != nil {
			return err
		}
		return o.restore(ctx, permit, kept.Restore, percent)
	}, func(err error) {
		if err != nil && r.err == nil && !errors.Is(err, context.Canceled) {
			v.env.Say(events.RestoreStuck, events.Reason(err))
		}
		r.written, r.err, r.failedAt = err == nil, err, time.Now()
	})
	return true
}

func (v *Volume) restorePermit(kept KeptCopy) mirror.Permit {
	permit, _ := mirror.Gate(&model.Proof{Confirmed: kept.Host == v.node.Self()})
	return permit
}

// takeStage has a stage replace the copy. From then on, any opening completes the restore. It may be repeated.
func (o *opener) takeStage(permit mirror.Permit, id string) error {
	if err := errors.Join(o.held.Close(), beginRestore(permit, o.place, id)); err != nil {
		return err
	}
	return o.recordPartial(false)
}

func (o *opener) restore(ctx context.Context, permit mirror.Permit, id string, percent *atomic.Uint32) error {
	if err := o.takeStage(permit, id); err != nil {
		return err
	}
	restored, err := continueRestore(ctx, o.place, func(done, total int64) { percent.Store(uint32(100 * done / total)) })
	if err == nil && !restored {
		return errors.New("the staged backup is gone, so the restore has to be repeated")
	}
	return err
}

// openRestored opens the copy, but never half of a backup.
func (o *opener) openRestored(want intentlog.Head) (*disk.Copy, error) {
	if !disk.Restoring(o.place) {
		return disk.Open(o.place, want)
	}
	if err := o.held.Close(); err != nil {
		return nil, err
	}
	if _, err := continueRestore(o.cfg.Node.Context(), o.place, nil); err != nil {
		return nil, err
	}
	return disk.OpenRestored(o.place, want, o.paired.proven)
}

// finishRestore leaves whole disks, and no trace of a restore.
func (o *opener) finishRestore() error {
	if !disk.Restoring(o.place) {
		return nil
	}
	if _, err := continueRestore(o.cfg.Node.Context(), o.place, nil); err != nil {
		return err
	}
	return disk.EndRestore(o.place)
}

// sweepStages removes the stages that no restore needs: those of failed uploads, also of an earlier daemon's.
func (v *Volume) sweepStages() {
	r := &v.restore
	if r.swept || r.staging || !v.node.Decides() { // without quorum the document may be out of date
		return
	}
	c, keep := v.env.Config(), ""
	if kept, pending := PendingRestore(v.node, &c); pending {
		keep = kept.Restore
	}
	r.swept = keep == ""
	o := v.opener
	o.queue.AddOnce("stages but "+keep, func() { o.env.Failed("remove a staged backup", disk.RemoveStages(o.place, keep)) })
}

// Stage receives a backup for the disks of a VM. Its methods are not for the loop, unless they say so.
type Stage struct {
	// ID goes into KeptCopy.Restore, after Sync.
	ID string

	v     *Volume
	parts []layout.Part
	file  *disk.Stage
}

// NewStage returns an empty stage. It is not for the loop.
func (v *Volume) NewStage() (*Stage, error) {
	s, busy := &Stage{ID: rand.Text(), v: v}, false
	if err := v.node.Do(func() {
		busy, v.restore.staging, s.parts = v.restore.staging, true, v.parts
	}); err != nil {
		return nil, err
	}
	if busy {
		return nil, errors.New("another restore of the VM is in progress")
	}
	var err error
	<-addJob(v.opener.queue, func() {
		if o := v.opener; o.copy != nil {
			s.file, err = o.copy.NewStage(o.place, s.ID)
		} else if s.file, err = disk.NewStage(o.place, s.ID); lacksCopy(err) {
			s.file, err = disk.NewStageWithoutCopy(o.place, s.ID)
		}
	})
	if err != nil {
		s.Close()
		return nil, fmt.Errorf("stage the backup: %w", err)
	}
	return s, nil
}

// Hold keeps resyncs away from the closed copy. It is for the loop.
func (s *Stage) Hold() {
	s.v.restore.held = s.v.offline.baseline
	s.v.offline.endReading()
}

// Holds reports whether the copy has been closed ever since Hold, or has gone. It is for the loop.
func (s *Stage) Holds() bool {
	return s.v.Closed() && s.v.offline.baseline == s.v.restore.held || s.v.Gone()
}

// Fits reports whether the copy is still laid out like the stage. It is for the loop.
func (s *Stage) Fits() bool { return slices.Equal(s.parts, s.v.parts) }

// WriteAt writes data for one of the guest's disks.
func (s *Stage) WriteAt(index int, b []byte, offset int64) error {
	for len(b) > 0 {
		at, contiguous := layout.Place(s.parts, index, offset)
		n := min(contiguous, int64(len(b)))
		if n == 0 {
			return fmt.Errorf("disk %d has no byte %d", index, offset)
		}
		if _, err := s.file.WriteAt(b[:n], at); err != nil {
			return err
		}
		b, offset = b[n:], offset+n
	}
	return nil
}

// Sync makes the stage durable.
func (s *Stage) Sync() error { return s.file.Sync() }

// Close has the stage removed, unless the pool's log names it by now.
func (s *Stage) Close() {
	v := s.v
	if s.file != nil {
		v.env.Failed("close the staged backup", s.file.Close())
	}
	v.node.Post(func() {
		v.restore.staging, v.restore.swept = false, false
		v.restore.held = nil
		if !v.released {
			v.sweepStages()
		}
	})
}
