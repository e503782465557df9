package vm

import (
	"holdfast/engine/model"
	"holdfast/engine/pair"
	"holdfast/engine/planted"
	"holdfast/engine/pool"
)

// askForLease has the barriers of a running guest ask for a lease, if this host uses leases.
func (v *VM) askForLease() {
	length := v.OutputLease
	// Only barriers release what the guest sends just as a lease ends, so that has to be well before a first checkpoint.
	if v.cfg.Level == model.LevelFT || v.pairing.primary.Upgrading() {
		length = 0
	}
	v.pairing.primary.WantLease(length, v.out())
}

// answerBarrier acknowledges a barrier, and remembers the lease that goes with that.
func (v *VM) answerBarrier(m *model.Message) {
	granted := v.pairing.secondary.Grant(m, v.OutputLease, v.out())
	if granted > 0 && !planted.On(planted.OutputLeaseIgnored) {
		v.leaseEnds = max(v.leaseEnds, v.now().Add(pair.LeaseWait(granted)))
	}
}

// awaitsLease reports whether the VM's former instance may still speak under a lease of this host (R2).
func (v *VM) awaitsLease() bool {
	if v.instance.mayLaunch() && v.instance.right.cause == pool.KindPromote {
		return false // the primary has ended the lease before its first checkpoint
	}
	end := v.leaseEnds
	if !planted.On(planted.OutputLeaseForgotten) {
		end = max(end, v.EarlierLeasesEnd)
	}
	v.lookAgain(end)
	return v.now() < end
}
