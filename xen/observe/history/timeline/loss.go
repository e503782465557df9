package timeline

import (
	"cmp"
	"slices"
	"time"

	"holdfast/engine/model"
)

// loss is what a VM may lack after an operator has chosen its data, or overridden quorum, or a host has returned from an image.
// Nothing else loses a write (R4, R5).
type loss struct {
	Choice
	after *service // the first one with that data
	// unchosen says that no operator has had a say. The generations before it are then no guide to what came first.
	unchosen bool
	// previous is an earlier one of the same outage, or nil.
	previous *loss

	// some says that writes were lost. A time that is not known is zero.
	some        bool
	from, until time.Time
}

// lossBefore returns nil if a service goes on from all that the earlier ones wrote.
func (f *follower) lossBefore(s *service) *loss {
	switch {
	case s.vm.Choice.Gen > f.served:
		return &loss{Choice: s.vm.Choice, after: s}
	case s.vm.Gen.Era() > f.served.Era():
		return &loss{after: s}
	case f.logWentBack:
		return &loss{after: s, unchosen: true}
	}
	return nil
}

// addLoss keeps an earlier choice from which a guest has booted, because the new one may build on its data.
func (o *outage) addLoss(l *loss) {
	if o.loss != nil && o.loss.Gen != 0 {
		l.previous = o.loss
	}
	o.loss = l
}

// measureAll makes a loss cover the previous ones too.
func (l *loss) measureAll(services []*service, changes []change) {
	l.measure(services, changes)
	p := l.previous
	if p == nil {
		return
	}
	switch p.measureAll(services, changes); {
	case p.some && l.some:
		l.from = earlier(l.from, p.from)
	case p.some:
		l.some, l.from, l.until = true, p.from, p.until
	}
}

// measure needs all times in which the VM could write, because a host that was cut off may have gone on after the choice.
func (l *loss) measure(services []*service, changes []change) {
	before := slices.DeleteFunc(slices.Clone(services), func(s *service) bool { return s.vm.Gen >= l.after.vm.Gen })
	slices.SortStableFunc(before, func(a, b *service) int { return cmp.Compare(a.vm.Gen, b.vm.Gen) }) // an override's side comes last
	if l.unchosen {
		before = services[:slices.Index(services, l.after)]
	}
	ranOnThatCopy := len(before) > 0 && before[len(before)-1].vm.InSync.Has(l.after.run.Member)
	if l.Source == RecoveryCopy && l.AsOf.IsZero() && ranOnThatCopy {
		l.Source = "" // it is no recovery copy any more
	}
	if l.Source != "" {
		l.some, l.from = true, l.AsOf
		l.until = lastWrite(before)
		if known := !l.from.IsZero() && !l.until.IsZero(); known && !l.from.Before(l.until) {
			l.some = false
		}
		return
	}
	// One of its own copies lacks what was written since it was last in sync.
	lacking := len(before)
	for lacking > 0 && !l.hasWritesOf(before[lacking-1].vm, changes) {
		lacking--
	}
	switch {
	case lacking < len(before):
		if l.some, l.until = true, lastWrite(before[lacking:]); lacking > 0 {
			l.from = firstWriteAfter(before[lacking-1], before[lacking], changes)
		}
	case len(before) > 0 && lastWrite(before).IsZero(): // its host may have gone on alone
		l.some, l.from = true, before[len(before)-1].end
	}
}

// firstWriteAfter returns a time before which the host of the next service has not written with its set of copies. A power cut takes
// the entries of its last seconds. So if the host has returned to a configuration with that set, it may have run the VM in it before.
func firstWriteAfter(last, next *service, changes []change) time.Time {
	returnedToIt := func(c change) bool {
		return c.run == next.run && c.vm != nil && c.vm.InSync == next.vm.InSync && last.vm.Gen < c.vm.Gen && c.vm.Gen < next.vm.Gen
	}
	if next.run.began.After(last.end) && slices.ContainsFunc(changes, returnedToIt) {
		return last.end
	}
	return next.start
}

// hasWritesOf reports whether the copy that the VM went on from has the writes of some configuration. Each resync since then has
// passed them on, or has overwritten them.
func (l *loss) hasWritesOf(vm *VM, changes []change) bool {
	since := slices.DeleteFunc(slices.Clone(changes), func(c change) bool {
		return l.Gen == 0 || c.vm == nil || c.vm.Gen <= vm.Gen || c.vm.Gen > l.after.vm.Gen
	})
	slices.SortStableFunc(since, func(a, b change) int { return cmp.Compare(a.vm.Gen, b.vm.Gen) })
	holders, inSync := vm.InSync, vm.InSync
	for _, c := range since {
		if sources := inSync & c.vm.InSync; sources&holders != 0 {
			holders |= c.vm.InSync
		} else if sources != 0 {
			holders &^= c.vm.InSync
		}
		inSync = c.vm.InSync
	}
	return holders.Has(l.after.run.Member)
}

// addHiddenLoss follows a host's finding that its copy has writes which the VM lacks. If no choice accounts for that, the VM has been
// booted from a copy that had gone back in time unnoticed.
func (f *follower) addHiddenLoss(host model.NodeID, found time.Time) {
	// That was after the host was last in sync. A recovery copy never is, so then it takes a machine that is known to be restored.
	var inSync time.Time
	for _, s := range f.services {
		if s.vm.InSync.Has(host) && !s.start.After(found) {
			inSync = s.start
		}
	}
	accounts := func(o *outage) bool {
		return o.loss != nil && o.loss.some && o.start.Before(found.Add(nearly)) && (o.loss.until.IsZero() || !o.loss.until.Before(inSync))
	}
	isCandidate := func(o *outage) bool {
		return o.rebooted && o.end.After(inSync) && o.start.Before(found.Add(nearly)) && (!inSync.IsZero() || o.after.run.restored)
	}
	// A copy goes back only while its daemon is down, so a failover to a host that has run ever since is the least likely one.
	boot := slices.IndexFunc(f.outages, func(o *outage) bool { return isCandidate(o) && o.after.run.began.After(inSync) })
	if boot < 0 {
		boot = slices.IndexFunc(f.outages, isCandidate)
	}
	if boot >= 0 && !slices.ContainsFunc(f.outages, accounts) {
		o := f.outages[boot]
		before := slices.DeleteFunc(slices.Clone(f.writers), func(s *service) bool { return !s.start.Before(o.after.start) })
		o.loss = &loss{after: o.after, unchosen: true, some: true, until: lastWrite(before)}
	}
}

// lastWrite returns a time after which the last of some services has not written, or zero if that is not known. What an earlier one
// may still have written on a host that was cut off belongs to an earlier loss.
func lastWrite(services []*service) time.Time {
	if len(services) == 0 {
		return time.Time{}
	}
	s := services[len(services)-1]
	end := s.end
	if end.Equal(s.run.until) {
		end = s.run.gone
	}
	if end.Equal(never) {
		return time.Time{}
	}
	return end
}

// isRewind reports whether a command has taken the disks back on purpose, and not for want of anything newer.
func (l *loss) isRewind() bool { return l.Source == Backup || l.Source == Snapshot }

// describe says what the operator did to a VM.
func (l *loss) describe(vm string) string {
	if l.unchosen {
		return vm + " was started on " + l.after.run.Name + " from a copy that was out of date"
	}
	switch l.Source {
	case Backup:
		return vm + " was restored from a backup"
	case Snapshot:
		return vm + " was reverted to a snapshot"
	case RecoveryCopy:
		return vm + " was started from its recovery copy on " + l.after.run.Name
	}
	return "an operator made " + vm + " go on from its copy on " + l.after.run.Name
}
