package engine

import (
	"time"

	"holdfast/engine/model"
	"holdfast/engine/pool"
)

// keepLease does what is due for the lease of this host, if it is a home of VMs on shared storage.
func (n *Node) keepLease() {
	n.recount()
	if n.needs.Home == 0 && !n.leaseUnused { // after the last such VM, the watchdog has yet to be stopped
		return
	}
	want, risk := n.needs.Want > 0, n.needs.Risk > 0
	n.leaseUnused = n.leaseUnused && risk // the guest of a dropped VM may still be ending
	n.lease.Tick(n.now, want, risk, &n.out)
	round, asking := n.lease.Asking()
	n.sayUnrenewed(asking && risk)
	if !asking {
		n.renewAt = 0
		return
	}
	if n.now < n.renewAt {
		return
	}
	n.renewAt = n.now.Add(n.cfg.Timing.ProposeEvery)
	change := pool.Change{Kind: pool.KindRenew, By: n.cfg.ID, Incarnation: n.incarnation, Expect: model.Gen(round)}
	if n.decidable() {
		n.propose(&change)
	}
}

// renewed takes a renewal at its place in the log. It counts if everything here that writes to shared storage does so
// by right at that place. Then nobody had claimed the storage before this node asked for the renewal.
func (n *Node) renewed(change *pool.Change) {
	n.renewals[change.By] = n.now
	if change.By != n.cfg.ID || change.Incarnation != n.incarnation {
		return
	}
	for _, t := range n.vms {
		if t.Needs().Risk > 0 && !t.ByRight() {
			return
		}
	}
	if n.lease.Granted(uint64(change.Expect), &n.out) {
		n.touchShared()
	}
}

func (n *Node) touchShared() {
	for _, t := range n.vms {
		if t.Config().Shared {
			n.touch(t)
		}
	}
}

// leaseAt returns when keepLease has something to do.
func (n *Node) leaseAt() model.Time {
	if n.needs.Home == 0 || n.cfg.Passive {
		return model.Never // an override may have discarded why this host has a lease; the watchdog is left as it is
	}
	at := n.lease.NextWake()
	if _, asking := n.lease.Asking(); asking {
		at = min(at, n.renewAt)
	}
	return at
}

// sayUnrenewed says, once, that this host is about to be reset.
func (n *Node) sayUnrenewed(waits bool) {
	if !waits {
		n.unsafe = false
		return
	}
	if d, late := n.lease.Late(n.now); late && !n.unsafe {
		n.unsafe = true
		notice := n.out.Notify(model.NoticeUnrenewed, 0, n.cfg.ID)
		notice.Detail = "the pool has had no quorum for " + d.Round(time.Millisecond).String() + "; the watchdog is about to reset this host, because it runs a VM on shared storage"
	}
}

// sayReset says that the watchdog did it.
func (n *Node) sayReset(ev *model.Event) {
	if ev.Flags.Has(model.FlagError) {
		n.out.Notify(model.NoticeReset, 0, n.cfg.ID).Detail = "the watchdog reset this host: it could not renew its lease on shared storage"
	}
}
