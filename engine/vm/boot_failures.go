package vm

import (
	"time"

	"holdfast/engine/model"
	"holdfast/engine/pool"
)

// bootAttempts is how many boots fail in a row before the other home gets the VM. Trouble with a toolstack is often brief.
const bootAttempts = 3

// bootFailures counts the boots that have failed since this host became the primary.
type bootFailures struct {
	count       int
	first, last model.Time // when the first one began, and the last one ended

	// unbootable stays set until the VM runs here or an operator clears it. Only a boot would show that the host is repaired, and to
	// try that would stop the guest on the other one.
	unbootable bool
}

// attempt notes that an instance is being created.
func (b *bootFailures) attempt(now model.Time) {
	if b.count == 0 {
		b.first = now
	}
}

// add counts a failure. After patience no more attempts are needed: a toolstack that hangs takes minutes for each.
func (b *bootFailures) add(now model.Time, patience time.Duration) {
	if b.count, b.last = b.count+1, now; now.Sub(b.first) >= patience {
		b.count = max(b.count, bootAttempts)
	}
	b.unbootable = b.unbootable || b.count >= bootAttempts
}

func (b *bootFailures) clear() { *b = bootFailures{} }

// follow starts the count anew if the next configuration ends this host's attempts.
func (b *bootFailures) follow(next *pool.Config, self model.NodeID) {
	if next.Primary != self || next.Off {
		b.count = 0
	}
}

// Unbootable reports whether this host has repeatedly failed to boot the VM, and has not run it since.
func (v *VM) Unbootable() bool { return v.instance.failures.unbootable }

// PartnerUnbootable reports whether the other home has said that it fails to boot the VM, or that its toolstack has failed.
func (v *VM) PartnerUnbootable() bool { return v.partner.unbootable() }

// ClearFailures takes an operator's word that this host is repaired.
func (v *VM) ClearFailures() { v.instance.failures.clear() }

// passesOn does the next step of giving a VM that does not boot here to the other home, and reports whether that is under way.
// Its copy is resynced first unless it was kept, so it starts the VM by the ordinary rules, with every write (R5).
//
// A resync may take hours, and this host may be repaired meanwhile. So it boots again whenever the outage has doubled.
func (v *VM) passesOn() bool {
	b, now, patience := &v.instance.failures, v.now(), v.Timing.ColdStartAfter
	ready := v.cfg.InSync == v.cfg.Homes && v.partner.peer().Answers()
	switch {
	case b.count < bootAttempts || v.instance.stopped() || !ready && !v.partnerCanResync():
		return false
	case v.partner.unbootable() && now < b.first.Add(patience):
		return false // it is no better, so the two take long turns
	}
	if m := v.disk.mirror; ready || m != nil && m.Connected() {
		patience = max(patience, b.last.Sub(b.first))
	}
	until := b.last.Add(patience)
	if now >= until {
		return false
	}
	v.lookAgain(until)
	if ready {
		v.cannotRun(true)
	} else if v.beginIdle() {
		v.resync()
	}
	return true
}
