package vm

import "holdfast/engine/model"

// An operator who starts a VM from another copy gives up the writes that this one has at that moment, but not those that it gets
// later. A host that is cut off cannot tell when that moment is. So its record names the hosts on which the choice could have been made
// without its knowledge, from before a write is acknowledged until it is in touch with them again. See model.CopyRecord.Unheard.

// noteUnheard returns the record with the hosts that are silent now, and reports whether any of them is new.
func (r *record) noteUnheard(next model.CopyRecord) (_ model.CopyRecord, changed bool) {
	// No write is acknowledged without the other copy in sync, so its host can choose none that lacks one.
	silent := r.node.Members().Hosts &^ r.node.Able() &^ r.cfg.InSync
	if silent.Empty() {
		return next, false
	}
	next.Unheard |= silent
	if !r.node.HearsQuorum() {
		next.CutOff |= silent
	}
	return next, next.Unheard != r.own.Unheard || next.CutOff != r.own.CutOff
}

// takesWrite comes before the open copy gets a write of the guest.
func (r *record) takesWrite() {
	if r.own == nil || !r.cfg.InSync.Has(r.Self) {
		return
	}
	r.wroteAt = r.now()
	next, changed := r.noteUnheard(*r.own)
	if !changed {
		return
	}
	added := next.Unheard&^r.own.Unheard | next.CutOff&^r.own.CutOff
	if added&r.cfg.Hosts() == 0 {
		r.storeInBackground(next) // the failure of a host that has at most an old copy must not delay every guest of the pool
	} else {
		r.store(next)
	}
}

// guestFenced follows the end of a guest that the pool has replaced. If it was writing until now, some of those writes came after
// that decision, even if this host never noticed that it was cut off.
func (r *record) guestFenced() {
	if r.own == nil || r.wroteAt == 0 || r.now().Sub(r.wroteAt) > 2*r.Timing.SuspectAfter {
		return
	}
	next, others := *r.own, r.node.Members().Hosts.Without(r.Self)
	next.Unheard, next.CutOff, r.wroteAt = others, others, 0
	r.store(next)
}

// forgetHeard removes from Unheard and CutOff the hosts that are back, and whose log this one has applied. The copy here is still in sync,
// so no operator has chosen theirs.
func (r *record) forgetHeard() {
	next := *r.own
	next.Unheard &= r.node.Members().Hosts
	for host := range next.Unheard.All() {
		peer := r.node.Peer(host)
		// Its first heartbeats may have waited in a queue since before a choice.
		trustedAt := peer.Since.Add(r.Timing.SuspectAfter)
		switch {
		case !peer.Answers():
		case r.now() >= trustedAt && r.node.CaughtUpWith(host):
			next.Unheard = next.Unheard.Without(host)
		default:
			r.lookAgain(max(trustedAt, r.now().Add(r.Timing.RepairEvery)))
		}
	}
	if next.CutOff &= next.Unheard; next.Unheard != r.own.Unheard {
		r.storeInBackground(next)
	}
}
