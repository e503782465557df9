package guest

import (
	"context"
	"errors"
	"time"

	"holdfast/xen/hypervisor"
)

// A write to an emulated disk must not complete in dom0's page cache (R4), so QEMU is made a write-through NBD client of the daemon.
// A new domain is switched before it runs. One that was found running is switched once the engine has adopted it, because QEMU stalls
// until its disk requests are answered.
// If that fails, the guest runs anyway: it is reported, and tried again.

// writeThroughRetry is the pause between two attempts.
const writeThroughRetry = 30 * time.Second

// setWriteThrough switches a domain's emulated disks, and reports whether none is left with a cache. It is for the worker.
func (v *VM) setWriteThrough(ctx context.Context, d hypervisor.Domain) bool {
	var err error
	switch {
	case d == nil:
	case v.volume != nil:
		err = d.RedirectDisks(func(e hypervisor.EmulatedDisk) (string, error) { return v.volume.ServeEmulated(ctx, e) })
	case v.shared != nil:
		err = errors.Join(v.shared.ResumeEmulated(), d.RedirectDisks(v.shared.ServeEmulated))
	}
	if errors.Is(err, hypervisor.ErrGone) || errors.Is(err, hypervisor.ErrBroken) { // nothing emulates a disk any more
		return true
	}
	v.env.Failed("switch the emulated disks to write-through", err)
	return err == nil
}

// ensureWriteThrough has the worker switch the disks of a running guest, unless that is done.
func (i *instance) ensureWriteThrough() {
	if i.writesThrough {
		return
	}
	i.vm.worker.AddOnce("write-through", func() {
		if i.ctx.Err() == nil {
			done := i.vm.setWriteThrough(i.ctx, i.Domain)
			i.vm.env.Node.Post(func() { i.noteWriteThrough(done) })
		}
	})
}

// noteWriteThrough records the result of an attempt.
func (i *instance) noteWriteThrough(done bool) {
	i.writesThrough, i.writeThroughTried = done, time.Now()
}

// cachesWrites reports whether the last attempt has failed.
func (i *instance) cachesWrites() bool { return !i.writesThrough && !i.writeThroughTried.IsZero() }

func (i *instance) pollWriteThrough() {
	if i.cachesWrites() && time.Since(i.writeThroughTried) >= writeThroughRetry {
		i.writeThroughTried = time.Now()
		i.ensureWriteThrough()
	}
}

// CachesWrites reports whether writes of the guest on this host may complete in dom0's page cache.
func (v *VM) CachesWrites() bool {
	i := v.running()
	return i != nil && i.cachesWrites()
}
