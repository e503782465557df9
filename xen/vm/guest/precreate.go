package guest

import (
	"context"
	"time"

	"holdfast/engine/pool"
	"holdfast/xen/hypervisor"
	"holdfast/xen/vm/sharedstorage"
)

// precreated is a paused domain that has never run. Each boot begins with one. The toolstack takes seconds to create it, so the second
// home begins as soon as the primary is overdue, before anybody counts that as lost. This decides nothing: the domain neither writes nor
// sends, and only EffectStart lets it run (R2).
type precreated struct {
	began  time.Time
	cancel context.CancelFunc

	*creation
}

// creation is its result, and belongs to the worker.
type creation struct {
	domain  domain
	failure error
	took    time.Duration
}

func (v *VM) precreate() *precreated {
	ctx, cancel := context.WithTimeout(v.env.Node.Context(), toolstackTimeout)
	p, c, definition := &precreated{began: time.Now(), cancel: cancel, creation: &creation{}}, v.env.Config(), v.definition
	if v.volume != nil {
		v.volume.Offer(false)
	}
	mayBoot := !c.Shared || v.shared != nil && v.cfg.Shared.Fenced()
	v.worker.Add(func() {
		defer cancel()
		if p.failure = sharedstorage.ErrUnfenced; mayBoot {
			p.failure = v.create(ctx, &p.domain, definition, hypervisor.Memory{VM: v.ID(), Role: hypervisor.Launching, Gen: c.Gen})
		}
		p.took = time.Since(p.began)
	})
	return p
}

// takePrecreated returns the domain in which the VM is to boot now.
func (v *VM) takePrecreated() *precreated {
	p := v.precreated
	if v.precreated = nil; p == nil {
		p = v.precreate()
	}
	return p
}

// dropPrecreated destroys the domain that was created ahead, if there is one.
func (v *VM) dropPrecreated() {
	p := v.precreated
	if p == nil {
		return
	}
	v.precreated = nil
	p.cancel()
	v.volume.Withdraw()
	v.volume.Unplug()
	v.worker.Add(func() { v.remove(&p.domain) })
}

// pollPrecreated creates a domain ahead while the primary is overdue, and destroys one that is not needed.
func (v *VM) pollPrecreated(c *pool.Config) {
	n := v.env.Node
	likely := c.Secondary == n.Self() && !c.Off && n.Overdue(c.Primary)
	switch {
	case v.precreated == nil && likely && v.mayPrecreate(c):
		n.Log().Info("creating the guest's domain ahead, because its host is overdue", "vm", v.env.Name)
		v.precreated = v.precreate()
	case v.precreated == nil, likely:
	case c.Primary == n.Self() && !c.Off && time.Since(v.precreated.began) < toolstackTimeout: // decided; the engine opens the disks
	default:
		v.dropPrecreated()
	}
}

// mayPrecreate reports whether a domain that is created now does no harm, and equals one that is created after the decision.
func (v *VM) mayPrecreate(c *pool.Config) bool {
	if v.instance != nil || v.twin != nil || v.volume == nil || c.Shared { // the toolstack would open disks that are not the pool's
		return false
	}
	if v.cfg.ShortOfMemory() { // then the pool decides who gets the memory
		return false
	}
	if spec, err := v.cfg.Toolstack.Parse(v.definition); err != nil || spec.BootLoader { // it reads a disk that is still in use
		return false
	}
	for _, other := range v.env.Node.Others() {
		if other.Heard && !v.env.Node.Overdue(other.ID) {
			return true
		}
	}
	return false // it is this host that was stalled, or is cut off
}
