// Package history records what this member observes of members and VMs, and answers for the whole pool what has happened.
//
//	engine, guests, health ──► Recorder ──► entries ──► store ◄──► the other members
//	                                                      │
//	         console, command line, notifications ◄── Service ◄── timeline
//
// The Recorder compares states, and never reads events, which may be suppressed. It belongs to the node's loop, looks after each notice
// and twice a second, and does no I/O there. Nothing in the daemon acts on the history, so losing it harms no guest.
//
// The wiring calls NewRecorder before it starts the node, and runs Recorder.Run in a goroutine.
package history

import (
	"encoding/json/v2"
	"slices"
	"sync"
	"time"

	"holdfast/engine/model"
	"holdfast/xen/core/health"
	"holdfast/xen/core/node"
	"holdfast/xen/observe/history/store"
	"holdfast/xen/observe/history/timeline"
	"holdfast/xen/pool/cluster"
	"holdfast/xen/pool/operations"
	"holdfast/xen/pool/placement"
	"holdfast/xen/pool/rpo"
	"holdfast/xen/pool/settings"
	"holdfast/xen/vm/guest"
)

const (
	// settleTime is for how long after the daemon's start a step of the clock means that the run was dated wrongly. A machine may boot
	// with any time, until NTP or the other members correct it.
	settleTime = 5 * time.Minute
	// minStep is the smallest such step that is worth an entry.
	minStep = 2 * time.Second
)

// Config is what a Recorder observes.
type Config struct {
	Node       Node
	Store      *store.Store
	Cluster    *cluster.Cluster
	Guests     *guest.Host
	Operations *operations.Registry
	Placement  *placement.Controller
	RPO        *rpo.Tracker
	// Faults returns this member's failed components, and PowerDown whether one is in progress. Both are called in the loop.
	Faults    func() []health.Fault
	PowerDown func() bool
	State     string // the state directory
	Boot      string
}

// Recorder writes this run's entries.
type Recorder struct {
	cfg   Config
	node  Node
	pulse *pulseFile

	run        timeline.Entry
	started    time.Time     // when the run began, with the monotonic clock
	month      time.Time     // some time in that of its present file
	ahead      time.Duration // of the pool's clock
	due        bool          // a look is queued
	lookedAt   time.Time
	applied    uint64 // of the log, when that was last current
	wasCurrent bool   // at the last look
	listed     bool   // the pool, since this member last became the leader
	wrote      bool   // since the last pulse

	powerDownAt time.Time // when one was last in progress

	plan    timeline.Plan
	members map[model.NodeID]*member
	faults  map[string]*fault // by subject
	vms     map[model.VMID]*vm
}

// NewRecorder returns a Recorder, and registers it with the node.
func NewRecorder(cfg Config) *Recorder {
	r := &Recorder{
		cfg: cfg, node: cfg.Node, pulse: openPulse(cfg.State, cfg.Store),
		members: map[model.NodeID]*member{}, faults: map[string]*fault{}, vms: map[model.VMID]*vm{},
	}
	r.started, r.ahead = time.Now(), time.Duration(r.pulse.previous.AheadNanos)
	if last := r.pulse.previous.At; r.poolTime(r.started).Before(last) { // the machine's clock has gone back
		r.ahead = last.Sub(r.started)
	}
	r.run = timeline.Entry{At: r.poolTime(r.started), Run: &timeline.Run{Member: cfg.Node.Self(), Boot: cfg.Boot}}
	if r.pulse.previous.Writer != "" {
		r.run.Run.Previous = &r.pulse.previous.Pulse
	}
	cfg.Node.OnNotice(func(n *model.Notice) {
		r.noteDiskNotice(n)
		r.noteFenced(n)
		if !r.due {
			r.due = true
			cfg.Node.Soon(func() { r.due = false; r.look() })
		}
	})
	return r
}

// Run looks at the pool and writes pulses until the daemon ends. It is not for the loop.
func (r *Recorder) Run() {
	for running := true; running; running = r.node.Tick(node.PollInterval) {
		if r.node.Do(func() { r.look(); r.beat() }) != nil {
			return
		}
	}
}

// Close ends the pulses. After that, their file may belong to the next daemon.
func (r *Recorder) Close() { r.pulse.close() }

// moment is what one look has in common for all members and VMs.
type moment struct {
	now            time.Time
	heard, reached model.NodeSet
	// current says that the log here is up to date. Otherwise it may lack members and VMs, because it is being replaced.
	current bool
	plans   [model.MaxNode + 1]timeline.Plan
	// stalledSince is the time of the last look, if the daemon has not run for too long since. Otherwise it is zero.
	stalledSince time.Time
	operations   []operations.Work
	faults       []health.Fault
	oneBridge    func() bool // is asked only while a network is down, because it parses every definition
}

// look records what has changed.
func (r *Recorder) look() {
	n := r.node
	m := &moment{now: time.Now(), current: n.Decides(), oneBridge: sync.OnceValue(r.cfg.Guests.UsesOneBridge)}
	m.heard, m.reached = n.Reach()
	if !r.lookedAt.IsZero() && m.now.Sub(r.lookedAt) >= minWait+node.PollInterval {
		m.stalledSince = r.lookedAt
	}
	r.lookedAt, m.operations = m.now, r.cfg.Operations.Running(m.heard)
	m.faults = r.cfg.Faults()
	r.findPlans(m)
	r.followClocks()
	r.correctStart(m.now)
	r.beginMonth(m.now)
	if plan := m.plans[n.Self()]; plan != r.plan {
		r.plan = plan
		r.write(m.now, timeline.Entry{Plan: &plan})
	}
	r.lookAtMembers(m)
	r.lookAtFaults(m)
	r.lookAtVMs(m)
	r.listPool(m)
}

// listPool has a new leader say what the pool consists of. If all members have restarted, none may have seen the rest leave.
// It does so only once, because a leader that was cut off hears the voters again before it learns that they have replaced it.
func (r *Recorder) listPool(m *moment) {
	n := r.node
	if n.Leader() != n.Self() {
		r.listed = false
		return
	}
	if r.listed || !m.current {
		return
	}
	r.listed = true
	list := &timeline.Pool{Members: n.Members().All()}
	for _, c := range n.Pool().VMs() {
		list.VMs = append(list.VMs, r.identify(c.VM))
	}
	r.write(m.now, timeline.Entry{Pool: list})
}

// findPlans notes why each member is expected to go away, if it is.
func (r *Recorder) findPlans(m *moment) {
	members, powerDown := r.node.Members(), r.cfg.PowerDown()
	if powerDown {
		r.powerDownAt = m.now
	}
	for id := range members.All().All() {
		// A host that has already said goodbye needs a moment to come back from a power-down that was cancelled.
		known := r.members[id]
		returns := known != nil && known.silence != nil && known.silence.Plan == timeline.PowerDown && m.now.Sub(r.powerDownAt) < minFault
		if powerDown || returns {
			m.plans[id] = timeline.PowerDown
		} else if members.Maintenance.Has(id) {
			m.plans[id] = timeline.Maintenance
		}
	}
	for _, mute := range settings.Mutes(r.node, m.now) {
		switch id := r.node.FindMember(mute.Name); mute.Kind {
		case settings.Planned:
			m.plans[id] = timeline.Update
		case settings.Drill:
			m.plans[id] = timeline.Drill
		}
	}
}

// followClocks makes the pool's clock the median of the members' clocks. An outage begins on one host and ends on another, so both
// have to use the same. The median also outvotes one that is wrong.
func (r *Recorder) followClocks() {
	if r.node.Uptime() < 2*cluster.CheckInterval { // they have not been compared yet
		return
	}
	ahead := []time.Duration{0}
	for id := range r.node.Members().All().Without(r.node.Self()).All() {
		ahead = append(ahead, r.cfg.Cluster.ClockAhead(id))
	}
	slices.Sort(ahead)
	r.ahead = ahead[(len(ahead)-1)/2]
}

// correctStart restates when the run began, if the pool's time has made a step since. That moves the earlier entries too.
func (r *Recorder) correctStart(now time.Time) {
	elapsed := now.Sub(r.started)
	start := r.poolTime(now).Add(-elapsed).Truncate(time.Millisecond)
	if elapsed > settleTime || start.Sub(r.run.At).Abs() < minStep {
		return
	}
	r.run.At = start
	if !r.month.IsZero() { // otherwise nothing has been written yet
		r.append(r.run)
	}
}

// poolTime converts a time of this machine.
func (r *Recorder) poolTime(at time.Time) time.Time {
	if at.IsZero() {
		return at
	}
	return at.Add(r.ahead).UTC().Truncate(time.Millisecond)
}

// beginMonth begins a file if the month has changed, and restates in it all that holds.
func (r *Recorder) beginMonth(now time.Time) {
	month, first := r.poolTime(now), r.month.IsZero()
	if store.States.Period(month) == store.States.Period(r.month) {
		return
	}
	r.month, r.run.Run.Name = month, r.node.SelfName()
	r.append(r.run)
	if first {
		r.run.Restated, r.run.Run.Previous = true, nil
		return
	}
	restate := func(e timeline.Entry) {
		e.Restated = true
		r.write(now, e)
	}
	restate(timeline.Entry{Plan: &r.plan})
	for _, m := range r.members {
		if m.silence != nil {
			restate(timeline.Entry{Silence: m.silence})
		}
	}
	for _, f := range r.faults {
		if f.recorded {
			restate(timeline.Entry{Fault: &f.Fault})
		}
	}
	for _, v := range r.vms {
		if v.reports {
			restate(timeline.Entry{VM: &v.recorded})
		}
	}
}

// write records that something has been true since a time of this machine.
func (r *Recorder) write(since time.Time, e timeline.Entry) {
	e.At = r.poolTime(since)
	r.append(e)
}

func (r *Recorder) append(e timeline.Entry) {
	line, err := json.Marshal(&e)
	if err != nil {
		r.node.Log().Error("cannot encode an entry of the history", "error", err)
		return
	}
	r.cfg.Store.Append(store.States, r.month, line)
	r.wrote = true
}

// beat writes a pulse each second, which outlasts the daemon. One that also outlasts the machine follows each entry and PulseInterval.
func (r *Recorder) beat() {
	n, now := r.node, time.Now()
	durable := r.wrote || now.Sub(r.pulse.durableAt) >= timeline.PulseInterval-node.PollInterval
	if !durable && now.Sub(r.pulse.writtenAt) < time.Second {
		return
	}
	p := storedPulse{Pulse: timeline.Pulse{Writer: r.cfg.Store.Writer(), At: r.poolTime(now)}, AheadNanos: r.ahead.Nanoseconds()}
	for _, other := range n.Others() {
		if other.Heard && !n.Overdue(other.ID) {
			p.Heard = p.Heard.With(other.ID)
		}
	}
	r.wrote = false
	r.pulse.write(p, durable)
}
