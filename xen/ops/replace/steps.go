package replace

import (
	"context"
	"errors"
	"fmt"
	"time"

	"holdfast/engine/planted"
	"holdfast/xen/core/events"
	"holdfast/xen/core/node"
	"holdfast/xen/disk"
	"holdfast/xen/pool/activity"
)

// Everything in this file runs outside the loop.

// leadsTo is the progress that an action makes if it succeeds. The others show their effect in the log.
var leadsTo = map[action]progress{
	stage: staged, verify: verified, reserve: reserved, requestRestart: restartRequested, stopInAnyGeneration: stopped,
	keep: kept, commit: committed, decide: decided, pair: paired, forceStart: started,
}

func (r *run) perform(ctx context.Context, now *moment) (err error) {
	switch now.action {
	case wait:
		r.node.Sleep(pollInterval)
	case stage:
		err = r.fillStage(ctx, now.name)
	case verify:
		err = r.verify(ctx, now.name)
	case reserve:
		r.enter(activity.Keeping)
		r.job.Say(now.name + " is shutting down.")
	case keep:
		err = r.keepPresent(ctx)
	case commit:
		if err = r.job.Record.Commit(); err == nil {
			r.job.Record.SetPhase(activity.Writing.String())
		}
	case decide:
		err = r.decide(ctx, now)
	case pair:
		r.pair(ctx)
	case start:
		err = r.startAgain(ctx)
	default:
		// A cancellation must not overtake a command. Whoever has cancelled would not know of the restart or the stop that follows.
		err = r.node.Commit(r.node.Context(), now.command)
	}
	if err != nil {
		return err
	}
	r.progress = max(r.progress, leadsTo[now.action])
	r.ownsRestart = r.ownsRestart || now.action == requestRestart
	if now.action == forceStart {
		r.announce(now.name)
	}
	return nil
}

func (r *run) fillStage(ctx context.Context, name string) (err error) {
	if err := r.confirmAdmission(ctx); err != nil {
		return err
	}
	if r.stage, err = r.job.Disks.NewStage(); err != nil {
		return err
	}
	if r.job.MustBeOff { // a resync that began now would have the copy open at the decision
		r.node.Post(r.stage.Hold)
	}
	if err := errors.Join(r.copySource(ctx), r.stage.Sync()); err != nil {
		var host string
		_ = r.node.Do(func() { host = r.node.SelfName() }) // or the daemon ends
		return fmt.Errorf("could not prepare %s for %s on %s: %w", r.job.Source.What, name, host, err)
	}
	return nil
}

// confirmAdmission asks again, now that the job's record shows it, and with all that the pool has decided so far. maintain does the
// same in the other order, so of two that are given at once at least one sees the other.
func (r *run) confirmAdmission(ctx context.Context) error {
	if err := r.node.CatchUp(ctx); err != nil {
		return err
	}
	var conflict *activity.Conflict
	if err := r.node.Do(func() { conflict = r.cfg.Activity.Check(r.request(r.job.Command)) }); err != nil || conflict == nil {
		return err
	}
	return conflict
}

func (r *run) copySource(ctx context.Context) error {
	source := r.job.Source
	if source.Snapshot != "" {
		defer r.cfg.Snapshots.Pin(source.Snapshot)()
		if err := r.cfg.Snapshots.Verify(ctx, source.Snapshot, r.job.Percent); err != nil { // a reflink reads nothing
			return err
		}
		return r.stageSnapshot(ctx, r.stage, source.Snapshot, source.Indexes, r.job.Percent)
	}
	source.Bytes = 0
	return source.Extract(ctx, func(disk int, data []byte, offset int64) error {
		if source.Indexes[disk] < 0 {
			return nil
		}
		source.Bytes += int64(len(data))
		return r.stage.WriteAt(source.Indexes[disk], data, offset)
	})
}

func (r *run) verify(ctx context.Context, name string) error {
	if err := r.readPresent(ctx, name); err != nil {
		return err
	}
	r.job.Disks.TrimIntent() // that needs a running guest
	if err := r.job.Check(ctx); err != nil {
		return err
	}
	var fits bool
	if err := r.node.Do(func() { fits = r.stage.Fits() }); err != nil || fits {
		return err
	}
	return ErrDisksChanged
}

// readPresent has the bad blocks of a running VM repaired while that is still possible, and costs no downtime. The snapshot of the
// present disks is the undo, and a reflink does not show that it can be read.
func (r *run) readPresent(ctx context.Context, name string) error {
	if r.job.Keep == nil || planted.On(planted.DaemonBreaksBeforeMake) {
		return nil
	}
	r.job.Say("The present disks are being verified.")
	err := r.job.Disks.ReadAll(ctx, r.job.Percent)
	if errors.Is(err, disk.ErrWrong) {
		return fmt.Errorf("the present disks of %s cannot be kept without --discard-present: %w", name, err)
	}
	r.presentRead = err == nil // the VM may be off
	return nil
}

// keepPresent waits until the guest has ended, and keeps its disks as a snapshot on the hosts that have them.
func (r *run) keepPresent(ctx context.Context) error {
	if !r.job.MustBeOff {
		if err := r.cfg.Inventory.AwaitSettled(ctx, r.job.VM); err != nil {
			return err
		}
	}
	r.job.Say("")
	if err := r.node.Do(r.stage.Hold); err != nil || r.job.Keep == nil {
		return err
	}
	entry, err := r.job.Keep(ctx, !r.presentRead && !planted.On(planted.DaemonBreaksBeforeMake))
	if err != nil {
		return err
	}
	proven := r.presentRead && r.cfg.Volumes.Snapshots().Health(entry.ID).Intact()
	if !proven && !planted.On(planted.DaemonBreaksBeforeMake) {
		r.job.Say("The snapshot of the present disks is being verified.")
		if err := r.cfg.Snapshots.Verify(ctx, entry.ID, r.job.Percent); err != nil {
			return fmt.Errorf("the snapshot %s cannot keep the present data: %w", entry.Name, err)
		}
	}
	r.result.Kept = entry.Name
	return nil
}

// decide notes that the pool may have decided, unless the command has certainly lost against another one.
func (r *run) decide(ctx context.Context, now *moment) error {
	err := r.node.Commit(ctx, now.command)
	if !errors.Is(err, node.ErrConflict) {
		r.result.Phase = activity.Writing
	}
	return err
}

func (r *run) startAgain(ctx context.Context) (err error) {
	if err := r.cfg.Inventory.AwaitSettled(ctx, r.job.VM); err != nil {
		return err
	}
	mayWait := r.failingSince.IsZero() || time.Since(r.failingSince) < restartGrace
	r.warning, err = r.cfg.Start(ctx, r.job.VM, mayWait)
	return err
}

// announce follows the start from a chosen copy.
func (r *run) announce(name string) {
	if r.chosen.Snapshot != "" {
		r.cfg.Events.Say(events.Reverted, name, "")
	} else if r.chosen.Restore != "" {
		r.cfg.Metrics.Restore(name, true)
		r.cfg.Events.Say(events.Restored, name, "")
	}
}
