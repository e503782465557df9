package daemon

import (
	"context"
	"errors"
	"time"

	"holdfast/engine/model"
	"holdfast/engine/pool"
	"holdfast/xen/hypervisor"
	"holdfast/xen/xlcfg"
)

// draft is a paused domain that has never run. Each boot begins with one. The toolstack takes seconds for it, so the second home begins while the guest's
// host is overdue, before anybody counts that as lost. That decides nothing: a draft writes nothing and says nothing, and only EffectStart lets it run (R2).
//
//	the host is overdue ─► draft ─┬─ EffectStart ──────► instance
//	                              └─ the host is heard ─► nothing
type draft struct {
	began time.Time
	end   context.CancelFunc

	// These belong to the worker.
	shell
	failure error
	took    time.Duration
}

// errUnguarded is returned for a VM on shared storage: nothing would keep two hosts from writing there.
var errUnguarded = errors.New("its disk is shared storage, for which this version of Holdfast has no watchdog: protect the guest with a disk on each host")

// newDraft has the worker make one.
func (v *vm) newDraft() *draft {
	ctx, end := context.WithTimeout(v.d.ctx, toolTime)
	r, c := &draft{began: time.Now(), end: end}, v.d.node.Pool().VM(v.id)
	if v.storage != nil {
		v.storage.offer(false)
	}
	v.worker.add(func() {
		defer end()
		if r.failure = errUnguarded; !c.Shared {
			r.failure = r.build(ctx, v, hypervisor.Memory{VM: v.id, Role: hypervisor.Launching, Gen: c.Gen})
		}
		r.took = time.Since(r.began)
	})
	return r
}

// takeDraft returns the one with which the VM is to boot now.
func (v *vm) takeDraft() *draft {
	r := v.draft
	if v.draft = nil; r == nil {
		r = v.newDraft()
	}
	return r
}

// endDraft ends the one that was made ahead, if there is any.
func (v *vm) endDraft() {
	r := v.draft
	if r == nil {
		return
	}
	v.draft = nil
	r.end()
	v.storage.withdraw()
	v.storage.unplug()
	v.worker.add(func() { r.dismantle(v) })
}

// tendDrafts begins drafts for the guests of overdue hosts, and ends those that are not needed.
func (d *Daemon) tendDrafts() {
	self := d.cfg.Engine.ID
	for id, v := range d.vms {
		c := d.node.Pool().VM(id)
		next := c.Secondary == self && !c.Off && d.overdue(c.Primary)
		switch {
		case v.draft == nil && next && v.mayDraft(&c):
			d.log.Info("the guest's domain is made ahead, because its host is overdue", "vm", v.definition.Name)
			v.draft = v.newDraft()
		case v.draft == nil, next:
		case c.Primary == self && !c.Off && time.Since(v.draft.began) < toolTime: // it is decided, and the engine opens the disk
		default:
			v.endDraft()
		}
	}
}

// overdue reports whether a member has been silent for three eighths of the time after which it counts as lost. By default that is three heartbeats.
func (d *Daemon) overdue(id model.NodeID) bool {
	return d.node.Silence(id) >= d.cfg.Engine.Timing.SuspectAfter*3/8
}

// mayDraft reports whether a domain that is made now does no harm, and is the same as one that is made after the decision.
func (v *vm) mayDraft(c *pool.Config) bool {
	d := v.d
	if v.instance != nil || v.standby != nil || v.storage == nil || c.Shared { // the toolstack would open disks that are not the pool's
		return false
	}
	if len(d.around.unbootable) > 0 { // where memory is short, the pool says who gets it
		return false
	}
	if config, err := xlcfg.Parse(v.definition.Config); err != nil || config.Text("bootloader") != "" { // that reads a disk to which the guest may still write
		return false
	}
	for _, other := range d.node.Others() {
		if other.Heard && !d.overdue(other.ID) {
			return true
		}
	}
	return false // it is this host that stood still, or is cut off
}
