package campaign

import (
	"maps"
	"regexp"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/core/health"
	"holdfast/xen/core/node"
	"holdfast/xen/core/todo"
	"holdfast/xen/observe/history/timeline"
)

// This file compares the pool's history with the facts.

// precision is how far a time of the history may be off. A failure is detected, the recorder looks, and the guest tries again.
const precision = node.DefaultFailureDetection + node.PollInterval + retryInterval

func (w *world) judgeHistory(a *answer) {
	for _, i := range a.incidents {
		if !i.Planned && !w.mayFail(firstFailure(i)) && !w.followsChoice(i) && !w.beginsWithReplacedDrive(i) && !w.beginsWithLastingFault(i) {
			w.refute("the incident %q begins at %s, without a fault or a choice", i.Title, w.clock(i.Start.AsTime()))
		}
	}
	for _, name := range slices.Sorted(maps.Keys(w.vms)) {
		if isTemporary(name) {
			continue
		}
		s := story{world: w, vm: w.vms[name], answer: a}
		if i := slices.IndexFunc(a.vms, func(row *v1.VMAvailability) bool { return row.Vm == name }); i >= 0 {
			s.periods = a.vms[i].Periods
		}
		s.checkGaps()
		s.checkPeriods()
		s.checkOutages()
		s.checkEffects(s.checkLosses())
	}
}

// refute fails the run. The trace also gets what is found after that.
func (w *world) refute(format string, args ...any) {
	w.say("the history is wrong: "+format, args...)
	w.violate(RuleHistory, format, args...)
}

// firstFailure returns when an incident began, unless that was with a drill. It is then the next cause that needs a fault.
func firstFailure(i *v1.Incident) time.Time {
	first := slices.IndexFunc(i.Causes, func(c *v1.Incident_Cause) bool { return !strings.HasSuffix(c.Text, "was reset for a drill") })
	if first > 0 && i.Causes[0].Start.AsTime().Equal(i.Start.AsTime()) {
		return i.Causes[first].Start.AsTime()
	}
	return i.Start.AsTime()
}

// mayFail reports whether a fault accounts for a failure that the history dates to some time. That may be the last pulse before it.
func (w *world) mayFail(at time.Time) bool {
	return slices.ContainsFunc(w.faulty, span{at.Add(-precision), at.Add(timeline.PulseInterval)}.overlaps)
}

// followsChoice reports whether an operator has chosen between the copies of a VM that an incident names, just before it or in it.
func (w *world) followsChoice(i *v1.Incident) bool {
	during := spanOf(i.Start, i.End).widened(patience)
	return slices.ContainsFunc(i.Causes, func(c *v1.Incident_Cause) bool {
		return w.vms[c.Vm] != nil && slices.ContainsFunc(w.vms[c.Vm].choices, during.has)
	})
}

// beginsWithReplacedDrive reports whether the first cause of an incident is the copy of a VM on a drive that was replaced. That fault
// outlasts heal, and need not show while the VM is off.
func (w *world) beginsWithReplacedDrive(i *v1.Incident) bool {
	if len(i.Causes) == 0 {
		return false
	}
	v, m := w.vms[i.Causes[0].Vm], w.named(i.Causes[0].Member)
	return v != nil && m != nil && v.driveReplaced && v.current.host == m
}

// beginsWithLastingFault reports whether the first cause of an incident is a copy of a VM for which staysDown holds.
func (w *world) beginsWithLastingFault(i *v1.Incident) bool {
	if len(i.Causes) == 0 || w.vms[i.Causes[0].Vm] == nil {
		return false
	}
	return aboutCopy.MatchString(i.Causes[0].Text) && w.staysDown(w.vms[i.Causes[0].Vm], i.Start.AsTime())
}

// aboutCopy matches the causes and reasons that blame a copy.
var aboutCopy = regexp.MustCompile(`^the (disk|copy) of |its (only )?copy `)

// staysDown reports whether a VM is switched on, and has not replied from the last fault before some time until well after it. That fault may have left it
// without a usable copy, which outlasts heal, and shows again with each attempt to start it.
func (w *world) staysDown(v *vm, at time.Time) bool {
	isOn := func(l *listing) bool { return !l.Off && l.overlaps(span{at, at.Add(precision)}) }
	if !slices.ContainsFunc(v.listings, isOn) {
		return false
	}
	for _, fault := range slices.Backward(w.faulty) {
		if fault.start.Before(at) {
			since := span{fault.start.Add(precision), at.Add(precision)}
			return !slices.ContainsFunc(v.replies, func(r *reply) bool { return since.has(r.start) })
		}
	}
	return false
}

// story is what the history says of one VM.
type story struct {
	*world
	vm      *vm
	answer  *answer
	periods []*v1.VMAvailability_Period
}

// spanOf takes absent times for the beginning of the plan, and for forever.
func spanOf(start, end *timestamppb.Timestamp) span {
	s := span{planStart, forever}
	if start != nil {
		s.start = start.AsTime()
	}
	if end != nil {
		s.end = end.AsTime()
	}
	return s
}

// gaps returns the times in which the pool had the VM, and no guest of it replied although one should have tried.
func (s story) gaps() (gaps []span) {
	for _, l := range s.vm.listings {
		if n := len(gaps); n > 0 && gaps[n-1].end.Equal(l.start) {
			gaps[n-1].end = l.end
		} else {
			gaps = append(gaps, l.span)
		}
	}
	for _, r := range s.vm.replies {
		gaps = without(gaps, r.span)
	}
	for _, at := range slices.Concat(s.vm.badReads, s.vm.slowAnswers) { // the disks have answered, and the guest chooses to ask again
		gaps = without(gaps, span{at, at})
	}
	// A daemon that has left no line is taken for the one before it on that machine.
	previous := map[*machine]time.Time{}
	for _, end := range s.daemonEnds {
		if before, is := previous[end.m]; is && end.forgotten && end.brief {
			gaps = without(gaps, span{before, end.at})
		}
		previous[end.m] = end.at
	}
	return without(gaps, span{s.answer.asOf, forever})
}

// unprobedPortFaults returns the times in which the port of one home of the VM dropped frames silently, while the other had no daemon
// that could have missed its probes.
func (s story) unprobedPortFaults() (found []span) {
	for _, end := range s.daemonEnds {
		homes := end.configs[s.vm.name].Homes
		for _, m := range s.machines {
			if m == end.m || !homes.Has(m.number()) || !homes.Has(end.m.number()) {
				continue
			}
			faults := without(m.portFaults, span{planStart, end.at})
			if !end.returnedAt.IsZero() {
				faults = without(faults, span{end.returnedAt, forever})
			}
			for _, visible := range m.carrierLosses {
				faults = without(faults, visible)
			}
			found = append(found, faults...)
		}
	}
	return found
}

// tolerance is precision, and the time for which the evidence counts about a component that has failed silently under a guest.
func (s story) tolerance(during span) time.Duration {
	var longest time.Duration
	for _, g := range s.vm.guests {
		if during.widened(precision).has(g.lostQEMU) {
			longest = max(longest, health.DeviceModel.Row().MaxAge)
		}
		if slices.ContainsFunc(g.m.portFaults, during.widened(precision).overlaps) {
			longest = max(longest, health.GuestNetwork.Row().MaxAge)
		}
	}
	return precision + longest
}

// checkGaps demands that the VM does not count as up while it does not reply.
func (s story) checkGaps() {
	unreported := s.gaps()
	for _, during := range s.unprobedPortFaults() {
		unreported = without(unreported, during)
	}
	for _, p := range s.periods {
		if p.State != v1.VMAvailability_Period_UP {
			unreported = without(unreported, spanOf(p.Start, p.End))
		}
	}
	for _, gap := range unreported {
		if gap.length() > s.tolerance(gap) && !s.isOnOneSide(gap) {
			s.refute("%s did not reply %s, which the history does not report", s.vm.name, s.describe(gap))
			return
		}
	}
}

// isOnOneSide reports whether an override has brought back a VM that was removed, and the history goes by the other side for a time.
func (s story) isOnOneSide(during span) bool {
	wasRemoved := len(s.unlisted(span{s.vm.listings[0].start, during.start})) > 0
	hasPeriod := slices.ContainsFunc(s.periods, func(p *v1.VMAvailability_Period) bool {
		return spanOf(p.Start, p.End).overlaps(during.widened(-node.PollInterval))
	})
	return s.overrides > 0 && wasRemoved && !hasPeriod
}

// checkPeriods demands that no downtime is invented.
func (s story) checkPeriods() {
	for _, p := range s.periods {
		during := spanOf(p.Start, p.End)
		inner := during.widened(-s.tolerance(during))
		replies := slices.ContainsFunc(s.vm.replies, func(r *reply) bool { return inner.has(r.start) && !s.isLastMoment(r) })
		var wrong string
		switch {
		case p.State == v1.VMAvailability_Period_UP:
		case slices.ContainsFunc(s.unlisted(during), func(left span) bool { return left.length() > precision }):
			wrong = "the pool did not have it"
		case p.State == v1.VMAvailability_Period_UNKNOWN:
			if during.length() > precision && !s.isUnknowable(during) && !s.bootsOnBadBlock(during) {
				wrong = "a member could know"
			}
		case replies:
			wrong = "it replied"
		case p.State == v1.VMAvailability_Period_UNPLANNED && !s.mayFail(during.start):
			if !aboutCopy.MatchString(p.Reason) || !s.staysDown(s.vm, during.start) {
				wrong = "there was no fault"
			}
		}
		if wrong != "" {
			s.refute("%s counts as %v %s (%s), but %s", s.vm.name, p.State, s.describe(during), p.Reason, wrong)
			return
		}
	}
}

// isLastMoment reports whether the daemon of a reply's host has ended before it could look and tell another member.
func (s story) isLastMoment(r *reply) bool {
	return slices.ContainsFunc(s.daemonEnds, func(end *daemonEnd) bool {
		moment := 2 * node.PollInterval
		if end.forgotten && end.brief {
			moment = detectionTime
		}
		return end.m == r.guest.m && span{end.at.Add(-moment), end.at}.has(r.start)
	})
}

// unlisted returns the parts of a time in which the pool did not have the VM.
func (s story) unlisted(during span) []span {
	left := []span{during}
	for _, l := range s.vm.listings {
		left = without(left, l.span)
	}
	return left
}

// bootsOnBadBlock reports whether a time begins with the boot of a guest that then could not read a rotted block, and never replied.
// Its host notices only errors that follow each other closely, and for some time.
func (s story) bootsOnBadBlock(during span) bool {
	neverReplied := func(g *guest) bool {
		return !g.twin && g.firstReply.IsZero() && span{during.start, during.start}.widened(precision).has(g.started)
	}
	var first, last time.Time // of a series of errors
	for _, at := range s.vm.badReads {
		if !during.has(at) {
			continue
		}
		if at.Sub(last) > 2*retryInterval {
			first = at
		}
		if last = at; last.Sub(first) > precision {
			return false
		}
	}
	return !last.IsZero() && slices.ContainsFunc(s.vm.guests, neverReplied)
}

// isUnknowable reports whether a time follows the end of a daemon that nobody has seen, or after which its guest may have run on.
// It also does for one in which probes were lost.
func (s story) isUnknowable(during span) bool {
	if slices.ContainsFunc(s.machines, func(m *machine) bool { return s.hadPortFaultThroughout(m, during) }) {
		return true
	}
	isShared := slices.ContainsFunc(s.vm.listings, func(l *listing) bool { return l.Shared })
	return slices.ContainsFunc(s.daemonEnds, func(end *daemonEnd) bool {
		outlived := func(p *process) bool { return p.endedAt.IsZero() || p.endedAt.Sub(end.at) > 2*detectionTime }
		returned := end.returnedAt.Sub(end.at).Abs() < precision
		switch {
		case end.forgotten && end.at.Before(during.start) && s.hadLastGuest(end, during.start):
			return true
		case !(span{during.start, during.start.Add(max(during.length(), timeline.PulseInterval))}).widened(precision).has(end.at):
			return false
		case end.forgotten || isShared && !end.lostPower:
			return true
		}
		return (returned || !slices.ContainsFunc(end.hearers, outlived)) && during.length() <= timeline.PulseInterval
	})
}

// hadLastGuest reports whether the last guest that started before some time was on the machine when its daemon ended.
func (s story) hadLastGuest(end *daemonEnd, before time.Time) bool {
	for _, g := range slices.Backward(s.vm.guests) {
		if g.started.Before(before) {
			return g.m == end.m && !g.started.After(end.at)
		}
	}
	return false
}

// verdictTime is how long a host keeps its verdict on the probes after the last view of its partner.
const verdictTime = 20 * time.Second

func (s story) hadPortFaultThroughout(m *machine, during span) bool {
	return slices.ContainsFunc(m.portFaults, func(fault span) bool {
		noticed := fault.widened(health.GuestNetwork.Row().MaxAge)
		for _, end := range s.daemonEnds { // only the partner's probes can show the repair
			homes := end.configs[s.vm.name].Homes
			isPartner := end.m != m && homes.Has(m.number()) && homes.Has(end.m.number())
			if !isPartner || !(span{fault.start, fault.end.Add(precision)}).has(end.at) {
				continue
			}
			unconfirmedUntil := end.at.Add(verdictTime)
			if !end.returnedAt.IsZero() && end.returnedAt.Before(unconfirmedUntil) {
				unconfirmedUntil = end.returnedAt
			}
			noticed.end = slices.MaxFunc([]time.Time{noticed.end, unconfirmedUntil.Add(precision + detectionTime)}, time.Time.Compare)
		}
		return noticed.has(during.start) && noticed.has(during.end)
	})
}

// effects returns what the incidents that overlap a time say of the VM.
func (s story) effects(during span) (found []*v1.Incident_Effect) {
	for _, i := range s.answer.incidents {
		for _, e := range i.Vms {
			if e.Vm == s.vm.name && spanOf(i.Start, i.End).overlaps(during) {
				found = append(found, e)
			}
		}
	}
	return found
}

// checkOutages demands an incident for each gap that a fault has caused.
func (s story) checkOutages() {
	for _, gap := range s.gaps() {
		before, after := s.guestsAround(gap)
		if before == nil || s.isBetweenRivals(gap, before, after) || !s.isByFault(gap, before, after) {
			continue
		}
		effects := s.effects(gap.widened(precision))
		if !slices.ContainsFunc(effects, func(e *v1.Incident_Effect) bool { return e.InterruptedSeconds+e.UnknownSeconds > 0 }) {
			s.refute("%s had an outage %s, which is in no incident", s.vm.name, s.describe(gap))
			return
		}
		wasOff := slices.ContainsFunc(s.vm.listings, func(l *listing) bool { return l.Off && l.overlaps(gap) })
		rebooted := bootsIn(gap, before, after) && !wasOff && s.answer.asOf.Sub(gap.end) > precision
		if rebooted && !slices.ContainsFunc(effects, (*v1.Incident_Effect).GetRebooted) {
			s.refute("%s was rebooted in its outage %s, which its incident does not say", s.vm.name, s.describe(gap))
			return
		}
	}
}

// isBetweenRivals reports whether a gap is only the pause between the replies of two guests that both serve, in a split brain.
func (s story) isBetweenRivals(gap span, before, after *guest) bool {
	repliedJustBefore := func(r *reply) bool {
		return r.guest == after && r.start.Before(gap.start) && gap.end.Sub(r.start) <= precision
	}
	return s.overrides > 0 && after != before && slices.ContainsFunc(s.vm.replies, repliedJustBefore)
}

// bootsIn reports whether a gap ends with a new boot. In a split brain, the replies of two guests alternate without one.
func bootsIn(gap span, before, after *guest) bool {
	return after != nil && after != before && !after.twin && !after.started.Before(gap.start.Add(-precision))
}

// guestsAround returns those that replied just before and just after a gap. Either may be nil.
func (s story) guestsAround(gap span) (before, after *guest) {
	for _, r := range s.vm.replies {
		if r.end.Equal(gap.start) {
			before = r.guest
		}
		if r.start.Equal(gap.end) {
			after = r.guest
		}
	}
	return before, after
}

// isByFault reports whether a gap has begun with the loss of the guest's host, or without anybody having asked for anything.
func (s story) isByFault(gap span, before, after *guest) bool {
	beginning := span{gap.start, gap.start}.widened(precision)
	switchedOff := slices.ContainsFunc(s.vm.listings, func(l *listing) bool { return l.Off && l.overlaps(beginning) })
	switch {
	case switchedOff || before.reboots || beginning.has(before.asked):
		return false
	case beginning.has(before.lostPower) && gap.has(before.lostPower):
		return true
	case slices.ContainsFunc(s.work, func(work *span) bool { return work.overlaps(beginning) }):
		return false
	}
	return gap.length() > s.tolerance(gap) || bootsIn(gap, before, after)
}

// checkEffects demands that no reboot and no loss is invented.
func (s story) checkEffects(lost map[*reply]bool) {
	for _, i := range s.answer.incidents {
		at := slices.IndexFunc(i.Vms, func(e *v1.Incident_Effect) bool { return e.Vm == s.vm.name })
		if at < 0 {
			continue
		}
		e, during := i.Vms[at], spanOf(i.Start, i.End).widened(precision)
		chosen := slices.ContainsFunc(s.vm.choices, span{planStart, during.end}.has)
		named := spanOf(e.Loss.From, e.Loss.Until)
		namesSome := e.Loss.From != nil && e.Loss.Until != nil &&
			slices.ContainsFunc(s.vm.replies, func(r *reply) bool { return named.widened(-precision).has(r.start) })
		lostSome := slices.ContainsFunc(s.vm.replies, func(r *reply) bool { return lost[r] && named.widened(precision).has(r.start) })
		var wrong string
		switch {
		case e.Rebooted && !slices.ContainsFunc(s.vm.guests, func(g *guest) bool { return !g.twin && during.has(g.started) }):
			wrong = "no guest has booted"
		case e.Loss.Kind == v1.Loss_WRITES && !chosen && s.overrides == 0:
			wrong = "no operator has chosen its data"
		case e.Loss.Kind == v1.Loss_WRITES && namesSome && !lostSome && !e.Down:
			wrong = "it has all writes of that time"
		case e.Loss.Kind == v1.Loss_SECTORS && len(s.vm.beyondRepair) == 0 && !s.hasRotted && s.vm.oldChecksumsOn == nil:
			wrong = "no block was damaged"
		default:
			continue
		}
		s.refute("%s has the effect %q in the incident from %s, but %s", s.vm.name, e.Text, s.clock(i.Start.AsTime()), wrong)
		return
	}
}

// checkLosses demands that the history names each acknowledged write without which the VM has gone on, and returns their replies.
func (s story) checkLosses() map[*reply]bool {
	lastReply := map[*guest]*reply{}
	for _, r := range s.vm.replies {
		lastReply[r.guest] = r
	}
	lost, final := map[*reply]bool{}, writes{}
	if n := len(s.vm.replies); n > 0 {
		final = s.vm.replies[n-1].guest.view().history()
	}
	for _, last := range s.vm.replies {
		successor := last.guest
		if lastReply[successor] != last {
			continue
		}
		has := successor.view().history()
		for _, r := range s.vm.replies {
			x := r.write
			ended := lastReply[r.guest].start.Before(last.start)
			if lost[r] || has[x] || !ended || r.guest.data.removable[x.disk] || s.wasRemoved(span{r.start, last.start}) {
				continue
			}
			if r.guest.data != successor.data && s.wasRemoved(span{r.guest.firstReply, last.start}) { // another VM has taken its name
				continue
			}
			if s.overrides > 0 && final[x] { // the other side of a split brain has prevailed
				lost[r] = successor.started.After(lastReply[r.guest].start) // but the VM has run without the write meanwhile
				continue
			}
			lost[r] = true
			// An image may have taken the write with it. That shows only if the pool refuses to start the VM unasked.
			hidden := x.destroyed || x.untraceable || x.unrecorded || s.isOnlyOnUnrecognizedDevice(r, successor.m)
			if hidden && !slices.ContainsFunc(s.vm.choices, span{r.start, successor.started}.has) {
				continue
			}
			names := func(e *v1.Incident_Effect) bool {
				inSpan := spanOf(e.Loss.From, e.Loss.Until).widened(precision).has(r.start)
				return e.Loss.Kind == v1.Loss_WRITES && inSpan || e.Loss.Kind == v1.Loss_UNDECIDED && s.vm.running() == nil
			}
			if !slices.ContainsFunc(s.effects(span{r.start, last.start}.widened(precision)), names) {
				s.refute("%s goes on without %v on %s, which no incident reports as lost", s.vm.name, x, successor.m.label)
				return lost
			}
		}
	}
	return lost
}

// isOnlyOnUnrecognizedDevice reports whether an image has taken the write of a reply from a machine, and a to-do says that the writer's
// host leaves its copy closed, because the device has no identity. Nothing has compared the two copies then.
func (s story) isOnlyOnUnrecognizedDevice(r *reply, restored *machine) bool {
	m := r.guest.m
	if !restored.reverted || m == restored || !m.anonymous || r.start.Before(restored.revertedTo) {
		return false
	}
	return slices.ContainsFunc(s.status(m).GetToDoItems(), func(item *v1.ToDo) bool {
		return todo.Is(item, todo.DeviceUnrecognized) && item.Vm == s.vm.name && item.Member == m.name()
	})
}

// wasRemoved reports whether a time does not lie in the life of one VM in the pool.
func (s story) wasRemoved(during span) bool {
	left := []span{during}
	var first *listing
	for _, l := range s.vm.listings {
		if first == nil && l.has(during.start) {
			first = l
		}
		if first != nil && l.VM == first.VM {
			left = without(left, l.span)
		}
	}
	return len(left) > 0
}
