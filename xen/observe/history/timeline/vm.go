package timeline

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"holdfast/engine/model"
	v1 "holdfast/xen/api/holdfast/v1"
)

// state is what a VM was in a period.
type state = v1.VMAvailability_Period_State

const (
	absent    = v1.VMAvailability_Period_STATE_UNSPECIFIED // the pool did not have it
	up        = v1.VMAvailability_Period_UP
	planned   = v1.VMAvailability_Period_PLANNED
	unplanned = v1.VMAvailability_Period_UNPLANNED
	unknown   = v1.VMAvailability_Period_UNKNOWN
)

// unobserved is the reason for a time in which a guest may have outlived the last sign of its host.
const unobserved = "nobody observed it"

// maxExcused is how long an update may keep the daemon of a running VM away before that counts as a failure.
const maxExcused = 10 * time.Minute

// vmTimeline is all that is known of one VM.
type vmTimeline struct {
	name    string
	periods []*period
	outages []*outage
	oneCopy []*oneCopy
}

type period struct {
	span
	state  state
	reason string
	level  string
}

// outage is a time in which a VM was to run, and is not known to have served.
type outage struct {
	span
	level     string
	periods   []*period
	failure   string // a clause about the first one; empty: there was none
	byGuest   bool   // that is about the VM itself, and not about its host
	excuse    Plan   // for the absence of its host
	rebooted  bool
	resumedOn string
	after     *service // that has ended it, or else its last boot; nil: there is neither
	served    bool     // it has served again, though perhaps only after it was switched off
	loss      *loss    // nil: no operator has chosen its data
}

type oneCopy struct {
	span
	causedAt time.Time // which decides about its incident
	level    string
	homes    model.NodeSet // at its beginning
	dropped  bool
}

// change is a VM's entry, or else the beginning or end of a run on one of its primaries.
type change struct {
	at  time.Time
	run *run
	vm  *VM
	// inVain says that the entry awaits a sign of the guest that never came.
	inVain bool
}

func (t *Timeline) followVMs(all []*run) {
	changes := map[Identity][]change{}
	diverged := map[Identity][]change{}
	var lists []Entry
	for _, r := range all {
		last := map[Identity]time.Time{} // a clock that is set back must not reorder one observer's entries
		for _, e := range r.entries {
			if e.Diverged != nil {
				diverged[*e.Diverged] = append(diverged[*e.Diverged], change{at: e.At, run: r})
			}
			if e.Pool != nil {
				lists = append(lists, e)
			}
			if e.VM != nil {
				id := e.VM.Identity
				last[id] = later(last[id], e.At)
				changes[id] = append(changes[id], change{at: last[id], run: r, vm: e.VM})
			}
		}
	}
	for _, id := range slices.SortedFunc(maps.Keys(changes), compareIdentities) {
		markVainWaits(changes[id])
		for _, e := range lists {
			if !slices.Contains(e.Pool.VMs, id) {
				changes[id] = append(changes[id], change{at: e.At, vm: &VM{Identity: id, Removed: true}})
			}
		}
		f := follower{
			Timeline: t, vmTimeline: &vmTimeline{name: id.Name}, changes: changes[id], guests: map[*run]*service{}, unserved: map[*run]*service{},
		}
		f.follow()
		for _, c := range diverged[id] {
			f.addHiddenLoss(c.run.Member, c.at)
		}
		t.vms = append(t.vms, f.vmTimeline)
	}
}

// markVainWaits takes the entries of one VM, run by run. Only what follows a boot tells a guest that was not ready yet from one that
// had nothing to send.
func markVainWaits(changes []change) {
	var (
		following   *run
		signFollows bool // or may yet
	)
	for i, c := range slices.Backward(changes) {
		if c.run != following {
			following, signFollows = c.run, c.vm.awaitsSign() && !c.run.ended()
		}
		signFollows = signFollows || (c.vm.Serving || c.vm.Writes) && !c.vm.Quiet
		changes[i].inVain = c.vm.awaitsSign() && !signFollows
		if c.vm.Booted {
			signFollows = false
		}
	}
}

// follower goes through the changes of one VM in the order of time.
type follower struct {
	*Timeline
	*vmTimeline
	changes []change

	latest      *VM               // the entry with the highest generation
	removed     bool              // since that entry
	reason      string            // that a host has last given
	guests      map[*run]*service // those that served at their run's last entry
	services    []*service        // all that there have been
	unserved    map[*run]*service // like guests, for those that could write but were not seen to serve
	writers     []*service        // all that there have been of both kinds
	served      model.Gen         // the highest generation in which it has, or may have before the first entry
	outage      *outage           // nil: there is none now
	boot        *service          // the last one since it served; nil: there was none
	logWentBack bool              // likewise
	guestDied   bool              // likewise; see outlivedGuest
}

// service is a time in which one host has run a VM's guest in one configuration.
type service struct {
	span
	run *run
	vm  *VM
}

func (f *follower) follow() {
	f.addRuns()
	slices.SortStableFunc(f.changes, func(a, b change) int { return a.at.Compare(b.at) })
	for _, c := range f.changes {
		if c.vm != nil {
			f.take(c)
		}
		if f.latest != nil {
			f.advance(c.at)
		}
	}
	if o := f.outage; o != nil { // it lasts
		o.after, o.rebooted = f.boot, f.boot != nil
	}
	for _, o := range f.outages {
		f.judgeExcuse(o)
		if o.loss != nil {
			o.loss.measureAll(f.writers, f.changes)
		}
	}
}

// addRuns adds the times at which a host of the VM came or went.
func (f *follower) addRuns() {
	var hosts model.NodeSet
	for _, c := range f.changes {
		hosts = hosts.With(c.vm.Primary)
	}
	for id := range hosts.All() {
		for _, r := range f.runs[id] {
			for _, at := range []time.Time{r.began, r.until, r.gone} {
				if at.Before(never) {
					f.changes = append(f.changes, change{at: at, run: r})
				}
			}
		}
	}
}

// take notes an entry.
func (f *follower) take(c change) {
	vm := c.vm
	if s := cmp.Or(f.guests[c.run], f.unserved[c.run]); s != nil {
		s.end = c.at
		delete(f.guests, c.run)
		delete(f.unserved, c.run)
	}
	if vm.Removed {
		f.removed = true
		return
	}
	if f.repeatsGeneration(c) {
		f.latest, f.served, f.logWentBack = vm, vm.Gen-1, true
	}
	if f.latest == nil {
		if f.served = vm.Gen; !vm.Serving {
			f.served--
		}
	}
	if f.latest == nil || vm.Gen >= f.latest.Gen {
		// A host that was away reports the trouble of a guest until it hears that the VM was removed.
		exists := f.latest == nil || vm.Serving || vm.Gen > f.latest.Gen && !vm.Failure
		f.latest, f.removed = vm, f.removed && !exists
	}
	here := &service{span{c.at, c.at}, c.run, vm}
	if vm.Booted {
		f.boot = here
	}
	if !vm.Serving {
		f.guestDied = f.guestDied || f.outlivedGuest(c)
		if vm.Off {
			f.reason = ""
		} else if !f.serves(c.at) { // the host that it has left may speak after the one that it went to
			f.reason = cmp.Or(vm.Reason, f.reason)
		}
		if vm.Failure && !f.serves(c.at) && !f.latest.Off && !f.removed {
			f.fail(c.at, vm.Reason, true)
		}
		if vm.Choice.Gen > f.served { // it has booted from that data, and may move on before it sends anything
			f.interrupt(c.at).addLoss(&loss{Choice: vm.Choice, after: here})
			f.served = vm.Gen
		}
		if c.inVain || vm.Writes && !vm.Quiet { // an ordinary boot counts with the service that it leads to
			f.unserved[c.run] = f.addWriter(c)
		}
		return
	}
	s := f.addWriter(c)
	f.countCopies(c.at)
	f.endOutage(s)
	f.guests[c.run], f.services = s, append(f.services, s)
}

// addWriter follows an entry that says that a guest can change the VM's disks.
func (f *follower) addWriter(c change) *service {
	s := &service{span{c.at, c.run.until}, c.run, c.vm}
	if l := f.lossBefore(s); l != nil && (l.Choice.Gen != 0 || f.interrupt(c.at).loss == nil) {
		f.interrupt(c.at).addLoss(l)
	}
	f.writers, f.served = append(f.writers, s), max(f.served, c.vm.Gen)
	return s
}

// repeatsGeneration reports whether an entry shows that the pool's log has gone back with the image of a machine. Otherwise each boot
// has a generation of its own.
func (f *follower) repeatsGeneration(c change) bool {
	if !c.vm.Booted || len(f.services) == 0 || c.vm.Gen.Era() != f.served.Era() {
		return false
	}
	elsewhere := f.services[len(f.services)-1].run.Member != c.run.Member
	return c.vm.Gen < f.served || c.vm.Gen == f.served && elsewhere
}

// outlivedGuest reports whether an entry shows that the machine of the last guest has booted since, and that no twin has its state. The VM
// can then only boot, even if another power cut takes the entry which says so.
func (f *follower) outlivedGuest(c change) bool {
	if len(f.services) == 0 || f.serves(c.at) {
		return false
	}
	last := f.services[len(f.services)-1]
	machineBooted := last.run.Member == c.run.Member && last.run.Boot != c.run.Boot
	return machineBooted && c.vm.Primary == c.run.Member && c.vm.OneCopy && c.vm.Gen >= last.vm.Gen
}

// serves reports whether some host serves the VM at a time.
func (f *follower) serves(at time.Time) bool {
	for r := range f.guests {
		if at.Before(r.until) {
			return true
		}
	}
	return false
}

// doubt returns the Doubt of the host that has last begun to serve the VM, if that still does.
func (f *follower) doubt(at time.Time) string {
	if last := f.services[len(f.services)-1]; at.Before(last.end) {
		return last.vm.Doubt
	}
	return ""
}

// interrupt returns the present outage, and begins one if there is none.
func (f *follower) interrupt(at time.Time) *outage {
	if f.outage == nil {
		f.outage = &outage{span: span{at, never}, level: f.latest.Level}
		f.outages = append(f.outages, f.outage)
	}
	return f.outage
}

func (f *follower) fail(at time.Time, reason string, byGuest bool) {
	if o := f.interrupt(at); o.failure == "" {
		o.failure, o.byGuest = reason, byGuest
		f.boot = nil // a boot that was under way is no effect of this failure
	}
}

// endOutage follows an entry that says that the VM serves.
func (f *follower) endOutage(s *service) {
	for _, o := range slices.Backward(f.outages) {
		if o.served {
			break
		}
		o.served = true
	}
	if o := f.outage; o != nil {
		o.end, o.after, o.rebooted = s.start, s, f.boot != nil || f.guestDied
		if n := len(f.services); n > 0 && f.services[n-1].run.Member != s.run.Member {
			o.resumedOn = s.run.Name
		}
	}
	f.outage, f.boot, f.logWentBack, f.guestDied, f.reason = nil, nil, false, false, ""
}

// advance begins the period that follows from all that is known at a time.
func (f *follower) advance(at time.Time) {
	p := &period{span: span{at, never}, level: f.latest.Level}
	p.state, p.reason = f.classify(at)
	if idle := p.state == absent || p.state == up || f.latest.Off; idle && f.outage != nil {
		f.outage.end, f.outage.after, f.outage.rebooted = at, f.boot, f.boot != nil
		f.outage = nil
	}
	f.countCopies(at)
	if n := len(f.periods); n > 0 {
		last := f.periods[n-1]
		same := last.state == p.state && last.reason == p.reason && last.level == p.level
		if same && (f.outage == nil || len(f.outage.periods) > 0) {
			return
		}
		last.end = at
	}
	if f.periods = append(f.periods, p); f.outage != nil {
		f.outage.periods = append(f.outage.periods, p)
	}
}

// classify also notes the failures of the VM's host.
func (f *follower) classify(at time.Time) (state, string) {
	switch {
	case f.removed:
		return absent, ""
	case f.serves(at):
		doubt := f.doubt(at)
		if doubt == "" {
			return up, ""
		}
		f.fail(at, doubt, false)
		f.outage.served = true
		return unknown, doubt
	}
	host := f.runAt(f.latest.Primary, at)
	switch {
	case f.latest.Off && f.mayServe(host, at) && f.guests[host].vm.InSync == model.Nodes(host.Member): // it may be cut off, and needs no partner
		return unknown, unobserved
	case f.latest.Off:
		return planned, "it was switched off"
	}
	o := f.interrupt(at)
	if host == nil {
		return unknown, "its host kept no history"
	}
	if s := f.unserved[host]; s != nil && s.vm.Quiet && at.Before(s.end) {
		return unknown, "it ran, but sent nothing"
	}
	// The log may have given the VM to another host while the last one still served it.
	hosts := slices.DeleteFunc(slices.Collect(maps.Keys(f.guests)), func(r *run) bool { return !r.until.Equal(o.start) })
	slices.SortFunc(hosts, func(a, b *run) int { return cmp.Compare(a.writer, b.writer) })
	for _, host := range append(hosts, host) {
		if at.Before(host.until) {
			continue
		}
		diedWithHost := f.guests[host] != nil && host.fate() == wentDown // an update moves or ends its guests before a reboot
		if host.plan == Drill || host.plan == Update && !diedWithHost {
			o.excuse, f.reason = host.plan, host.fate().of(host.Name)
		} else {
			f.fail(at, host.fate().of(host.Name), false)
		}
		if f.mayServe(host, at) {
			return unknown, unobserved
		}
	}
	if o.failure != "" {
		return unplanned, o.failure
	}
	return planned, cmp.Or(f.reason, "it was starting")
}

// runAt returns the last run of a member that began by some time, or nil.
func (f *follower) runAt(id model.NodeID, at time.Time) *run {
	for _, r := range slices.Backward(f.runs[id]) {
		if !r.began.After(at) {
			return r
		}
	}
	return nil
}

// mayServe reports whether a guest served at the last sign of life of a run, and may still do so at a later time.
func (f *follower) mayServe(r *run, at time.Time) bool {
	if f.guests[r] == nil {
		return false
	}
	last := f.guests[r].vm
	if r.next != nil {
		needsNoDaemon := last.Shared && r.next.Boot == r.Boot
		return needsNoDaemon || at.Before(r.gone)
	}
	takenOver := slices.ContainsFunc(f.changes, func(c change) bool { return c.vm != nil && c.vm.Gen > last.Gen && c.vm.Primary != r.Member })
	return at.Before(r.gone) && !takenOver
}

// judgeExcuse makes an outage unplanned if the update that was to excuse it has gone wrong.
func (f *follower) judgeExcuse(o *outage) {
	if o.excuse != Update || !o.rebooted && o.resumedOn == "" && o.length(f.now) < maxExcused {
		return
	}
	o.failure = cmp.Or(o.failure, "its host did not return from an update in time")
	for _, p := range o.periods {
		if p.state == planned {
			p.state, p.reason = unplanned, o.failure
		}
	}
}

// countCopies follows the times in which a VM that is switched on has one copy.
func (f *follower) countCopies(at time.Time) {
	var open *oneCopy
	var lastEnd time.Time
	if n := len(f.oneCopy); n > 0 {
		if lastEnd = f.oneCopy[n-1].end; f.oneCopy[n-1].lasts() {
			open = f.oneCopy[n-1]
		}
	}
	switch has := f.latest.OneCopy && !f.latest.Off && !f.removed; {
	case has && open == nil:
		// The pool notices a failure later than the guest. But while the VM's host was down too, neither copy was behind.
		causedAt := at
		if host := f.runAt(f.latest.Primary, at); f.outage != nil && host != nil {
			causedAt = later(f.outage.start, lastEnd)
			at = later(causedAt, host.began)
		}
		f.oneCopy = append(f.oneCopy, &oneCopy{span{at, never}, causedAt, f.latest.Level, f.latest.Homes, f.latest.Dropped})
	case has && open.homes != f.latest.Homes && at.Sub(open.start) <= nearly:
		open.dropped = false // a copy is given up just before it moves, and the primary may not know yet who has asked for that
	case !has && open != nil:
		open.end = at
	}
}
