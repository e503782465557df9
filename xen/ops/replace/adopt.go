package replace

import (
	"errors"
	"fmt"
	"strings"
	"time"

	"holdfast/engine/model"
	"holdfast/engine/pool"
	"holdfast/xen/core/events"
	"holdfast/xen/pool/activity"
	"holdfast/xen/vm/guest"
	"holdfast/xen/vm/volume"
)

const (
	// scanInterval is how often a member looks for work that was interrupted.
	scanInterval = time.Second
	// lostAfter is how long a decided restore waits for its host. That is enough for its daemon to restart.
	lostAfter = 30 * time.Second
)

// Continue completes the work that the log has, and that no job is at. It returns when the node ends.
func (r *Runner) Continue() {
	for r.node.Tick(scanInterval) {
		r.node.Post(r.adoptAll)
	}
}

// claim keeps this member from adopting the documents of the job's VM. Like the next three functions, it runs in the loop.
func (r *run) claim() {
	if !r.claimed {
		r.claimed = true
		r.claims[r.job.VM]++
	}
}

func (r *run) releaseClaim() {
	if !r.claimed {
		return
	}
	r.claims[r.job.VM]--
	if r.claims[r.job.VM] == 0 {
		delete(r.claims, r.job.VM)
	}
}

// noteHeard updates heardAt. A host that only other members hear can still complete its work, so it counts as heard.
func (r *Runner) noteHeard() {
	_, reached := r.node.Reach()
	for id, last := range r.heardAt {
		if last.IsZero() || reached.Has(model.NodeID(id)) || !r.node.Decides() {
			r.heardAt[id] = time.Now()
		}
	}
}

func (r *Runner) adoptAll() {
	r.noteHeard()
	if !r.node.Decides() {
		return
	}
	for _, c := range r.node.Pool().VMs() {
		if r.claims[c.VM] > 0 {
			continue
		}
		if run := r.abandoned(&c); run != nil {
			run.claim()
			restart, _ := guest.PendingRestart(r.node, c.VM)
			go run.adopt(r.node.VMName(c.VM), restart)
		} else if r.hasLostItsHost(&c) {
			r.keepOwnCopy(&c)
		}
	}
}

// hasLostItsHost reports whether a VM that should run waits for a restore on a host that is gone, while this one has its old disks.
func (r *Runner) hasLostItsHost(c *pool.Config) bool {
	decision, decided := volume.PendingRestore(r.node, c)
	_, wasRunning := guest.PendingRestart(r.node, c.VM)
	if !decided || !wasRunning || !c.Off || time.Since(r.heardAt[decision.Host]) < lostAfter {
		return false
	}
	disks := r.volume(c.VM)
	if disks == nil || !c.InSync.Has(r.node.Self()) {
		return false
	}
	return disks.Closed() && disks.Failure() == "" && !disks.Stale() && !disks.Offline().Changed
}

// keepOwnCopy replaces the decision for a restore, so that a later scan starts the VM from this host's copy. No guest has run on the
// other one since they were equal, because its start would have ended the decision. If the write fails, a later scan repeats it.
func (r *Runner) keepOwnCopy(c *pool.Config) {
	choice := volume.KeptCopy{Host: r.node.Self(), Gen: c.Gen, Start: true}
	r.node.Submit(r.node.Write(volume.KeptCopyKey(c.VM), choice), func(*model.Notice) {})
}

// abandoned returns the job that this member has to take up for a VM, or nil.
func (r *Runner) abandoned(c *pool.Config) *run {
	self := r.node.Self()
	if disks := r.volume(c.VM); disks != nil && !r.cfg.Guests.Find(c.VM).State().HasGuest() {
		chosen, pending := volume.PendingChoice(r.node, c)
		if pending && chosen.Host == self && (chosen.Restore == "" || disks.Restore(chosen.Restore).Written) {
			// Only the job that has filled the stage knows enough to pair it, so the other copy gets a full resync.
			return &run{Runner: r, job: &Job{VM: c.VM}, progress: paired, chosen: chosen}
		}
	}
	restart, pending := guest.PendingRestart(r.node, c.VM)
	if !pending {
		return nil
	}
	heard, _ := r.node.Reach()
	if ownerIsAtIt := restart.RestartBy != self && heard.Has(restart.RestartBy); ownerIsAtIt {
		return nil
	}
	if c.Off && r.cfg.Activity.Check(activity.Request{Command: "start", VM: c.VM}) != nil {
		return nil
	}
	return &run{Runner: r, job: &Job{VM: c.VM}, ownsRestart: true}
}

// adopt drives a job for which nobody waits, so an event says what the answer would have said.
func (r *run) adopt(name string, restart guest.ShutdownTime) {
	err := r.drive(r.node.Context())
	warning := r.warning
	if r.ownsRestart && errors.As(err, new(Definite)) {
		warning = err.Error() + "."
	} else if err != nil {
		r.node.Log().Warn("cannot complete the restart, restore or keep-copy of a VM yet", "vm", name, "error", err)
	}
	if r.ownsRestart && err == nil && restart.Operation != "" {
		r.node.Post(func() { r.reportUnreplaced(restart) })
	}
	if warning != "" {
		r.node.Post(func() { r.cfg.Events.Say(events.RestartInterrupted, name, "", strings.TrimSpace(warning)) })
	}
}

// reportUnreplaced gives a revert or restore its outcome if only its restart was carried out, and its owner cannot say so. It runs in
// the loop.
func (r *run) reportUnreplaced(restart guest.ShutdownTime) {
	var decision volume.KeptCopy
	if r.node.Read(volume.KeptCopyKey(r.job.VM), &decision); decision.Restore != "" && decision.Gen >= restart.Gen {
		return
	}
	heard, _ := r.node.Reach()
	vm, owner := r.node.VMName(r.job.VM), r.node.MemberName(restart.RestartBy)
	text := fmt.Sprintf("It was interrupted on %s. The disks of %s are as they were.", owner, vm)
	if r.cfg.Operations.FailAbandoned(restart.Operation, heard, text) {
		r.cfg.Events.Say(events.RestoreInterrupted, vm, owner)
	}
}
