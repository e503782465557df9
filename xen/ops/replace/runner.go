package replace

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"holdfast/engine/model"
	"holdfast/xen/core/events"
	"holdfast/xen/core/metrics"
	"holdfast/xen/core/node"
	"holdfast/xen/pool/activity"
	"holdfast/xen/pool/cluster"
	"holdfast/xen/pool/inventory"
	"holdfast/xen/pool/operations"
	"holdfast/xen/pool/snapshots"
	"holdfast/xen/vm/guest"
	"holdfast/xen/vm/volume"
)

const (
	// pollInterval is the pause of a job that waits, and retryInterval that after a step of a restart has failed.
	pollInterval  = 100 * time.Millisecond
	retryInterval = 500 * time.Millisecond
	// choicePatience is how long a job repeats an order about a chosen copy. Until then its host may only be behind in the log.
	choicePatience = cluster.CallTimeout
	// restartPatience is how long a job repeats a step of a restart. The restart then continues without it.
	restartPatience = 30 * time.Second
	// restartGrace is how long a VM stays off for pending changes that meet an obstacle. That is enough for a host's daemon to restart.
	restartGrace = 10 * time.Second
)

// Config is what a Runner works with.
type Config struct {
	Node       *node.Node
	Events     *events.Log
	Metrics    *metrics.Set
	Cluster    *cluster.Cluster
	Guests     *guest.Host
	Volumes    *volume.Store
	Inventory  *inventory.Inventory
	Activity   *activity.Tracker
	Snapshots  *snapshots.Keeper
	Operations *operations.Registry

	// Start starts a VM whose guest has ended, as the command start does, provided that the log still has its restart. With mayWait it
	// fails rather than start the VM without its pending changes. A refusal that only an operator can end is Definite.
	Start func(ctx context.Context, vm model.VMID, mayWait bool) (warning string, err error)
}

// Runner carries out the jobs of one member. Its methods are not for the loop.
type Runner struct {
	cfg  Config
	node *node.Node

	// claims counts for each VM the jobs that look after its documents, which are therefore not adopted. It belongs to the loop.
	claims map[model.VMID]int
	// heardAt is when each member was last heard, or this one had no quorum to tell. It belongs to the loop too.
	heardAt [model.MaxNode + 1]time.Time
}

// New returns a Runner, and registers it with the cluster.
func New(cfg Config) *Runner {
	r := &Runner{cfg: cfg, node: cfg.Node, claims: map[model.VMID]int{}}
	cluster.Handle(cfg.Cluster, methodFollowRestore, r.answerFollowRestore)
	return r
}

// Replace returns when the VM has been switched on with its new disks. An error of the table of activities is an *activity.Conflict.
func (r *Runner) Replace(ctx context.Context, job *Job) (Result, error) {
	run := &run{Runner: r, job: job, result: Result{Phase: activity.Staging}}
	err := run.drive(ctx)
	if errors.Is(err, ErrStartedFirst) {
		run.result.Phase = activity.Keeping
	}
	if err != nil && run.progress < started {
		return run.result, err
	}
	run.enter(activity.Resyncing) // if the restart is still in the log, whoever adopts it removes it
	return run.result, nil
}

// StartChosen starts a VM from the copy that keep-copy has just chosen in the log.
func (r *Runner) StartChosen(ctx context.Context, vm model.VMID, chosen volume.KeptCopy) error {
	return (&run{Runner: r, job: &Job{VM: vm}, progress: paired, chosen: chosen}).drive(ctx)
}

// Restart stops and starts a VM, and returns the warning of its start. It also returns nil if another command has ended the restart.
func (r *Runner) Restart(ctx context.Context, vm model.VMID, shutdown time.Duration) (warning string, err error) {
	run := &run{Runner: r, job: &Job{VM: vm, Shutdown: shutdown}}
	err = run.drive(ctx)
	return run.warning, err
}

// drive takes steps until the machine finishes or fails.
func (r *run) drive(ctx context.Context) error {
	defer r.end()
	for {
		var now moment
		if err := r.node.Do(func() { now = r.observe() }); err != nil {
			return err
		}
		switch {
		case now.action == finish:
			return nil
		case now.action == fail:
			return now.err
		case ctx.Err() != nil:
			return context.Cause(ctx)
		}
		err := r.perform(ctx, &now)
		if err == nil {
			r.failingSince = time.Time{}
		} else if err := r.awaitRetry(ctx, &now, err); err != nil {
			return err
		}
	}
}

func (r *run) end() {
	if r.stage != nil {
		r.stage.Close()
	}
	r.node.Post(r.releaseClaim)
}

// awaitRetry returns nil when it is time to try again after a step has failed, and otherwise the error with which the job ends.
func (r *run) awaitRetry(ctx context.Context, now *moment, err error) error {
	r.failingSince = cmp.Or(r.failingSince, time.Now())
	failingFor, reason := time.Since(r.failingSince), strings.TrimSuffix(err.Error(), ".")
	switch now.action {
	case requestRestart, decide:
		if errors.Is(err, node.ErrConflict) {
			return nil // the document has changed, so the step may be another one now
		}
	case renewChoice, returnToService, switchOn, forceStart:
		if failingFor <= choicePatience {
			r.node.Sleep(pollInterval)
			return nil
		}
	case stop, start, endRestart:
		// A VM that an operator has to look at must not start by itself at some later time.
		if errors.As(err, new(Definite)) && r.node.Commit(ctx, now.restartRemoval) == nil {
			return Definite{fmt.Errorf("%s could not be restarted: %s", now.name, reason)}
		}
		if failingFor > restartPatience {
			return fmt.Errorf("the pool restarts %s as soon as it can: %s", now.name, reason)
		}
		r.node.Sleep(retryInterval)
		return nil
	}
	return err
}
