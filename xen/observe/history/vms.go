package history

import (
	"cmp"
	"slices"
	"time"

	"holdfast/engine/model"
	"holdfast/engine/planted"
	"holdfast/engine/pool"
	"holdfast/xen/core/events"
	"holdfast/xen/core/health"
	"holdfast/xen/core/node"
	"holdfast/xen/observe/history/timeline"
	"holdfast/xen/pool/operations"
	"holdfast/xen/vm/guest"
	"holdfast/xen/vm/volume"
)

const (
	// minWait is for how long a guest's output or disks have to wait before it counts as interrupted, unless a host has failed.
	minWait = node.DefaultFailureDetection
	// maxStart is how long a VM may be without a guest before that counts as a failure, unless it waits for something known.
	maxStart = 5 * time.Minute
)

// vm is what this member remembers of a VM between two looks.
type vm struct {
	identity timeline.Identity
	// recorded is the last entry, without what holds only for an instant, and recordedAt is its time. reports says that it is current.
	recorded   timeline.VM
	recordedAt time.Time
	reports    bool
	// created is what the log said of a VM that this member has seen appear, and createdAt when. Otherwise that is zero.
	created   timeline.VM
	createdAt time.Time

	failedAt, bootedAt time.Time // the guest's last failure and boot that were recorded
	diskFailedAt       time.Time // when one of its copies last did
	blockedSince       time.Time // see node.Node.Pairing
	idleSince          time.Time // since when it could have had a guest here
	served             model.Gen
	stale              bool      // the copy here has gone back in time
	diverged           bool      // see timeline.Entry
	complete           time.Time // up to which the recovery copy here had every write, when it last was one
	repeats            events.Repeats
}

func (r *Recorder) lookAtVMs(m *moment) {
	n := r.node
	decided := m.current && n.Pool().Applied() != r.applied
	if decided {
		r.applied = n.Pool().Applied()
	}
	for id, v := range r.vms {
		if decided && (n.Pool().VM(id).Gen == 0 || r.identify(id) != v.identity) {
			// Every member says so, because the VM's hosts may be gone.
			r.write(m.now, timeline.Entry{VM: &timeline.VM{Identity: v.identity, Removed: true}})
			delete(r.vms, id)
		}
	}
	for _, c := range n.Pool().VMs() {
		// A qualification crashes its guest on purpose, and nobody depends on that.
		if r.vms[c.VM] == nil && n.IsProbe(c.VM) {
			continue
		}
		g := r.cfg.Guests.Find(c.VM)
		if r.vms[c.VM] == nil && (m.current || g.Runs() || c.Recovery == n.Self()) { // a log that is behind may have VMs that are long gone
			v := &vm{identity: r.identify(c.VM)}
			if m.current && (r.wasCurrent || c.Cause == pool.KindCreate) {
				v.created, v.createdAt = v.entryOf(&c, false), m.now
			}
			r.vms[c.VM] = v
		}
		if v := r.vms[c.VM]; v != nil {
			r.lookAtVM(m, v, &c, g)
		}
	}
	r.wasCurrent = m.current
}

func (r *Recorder) identify(id model.VMID) timeline.Identity {
	return timeline.Identity{Name: r.node.VMName(id), ID: id, Past: r.node.Pool().Past(id)}
}

// lookAtVM has the VM's primary report. While that is silent, others tell what the log says.
func (r *Recorder) lookAtVM(m *moment, v *vm, c *pool.Config, g *guest.VM) {
	n, self := r.node, r.node.Self()
	r.followRecoveryCopy(v, c)
	diverged := n.HasDiverged(c.VM)
	if diverged && !v.diverged {
		r.write(m.now, timeline.Entry{Diverged: &v.identity})
	}
	v.diverged = diverged
	// Its host may have been lost before it could tell anybody of the VM, and missed only much later. Quorum may have gone with it.
	unreported := v.recordedAt.IsZero() && !v.createdAt.IsZero()
	if unreported && !m.reached.Has(c.Primary) && m.now.Sub(v.createdAt) < n.Silence(c.Primary)+time.Second {
		r.record(v, v.createdAt, v.created)
	}
	standsIn := !m.reached.Has(c.Primary) && (c.Hosts().Has(self) || n.Leader() == self) && m.current
	reported := v.reports
	if v.reports = c.Primary == self || standsIn; !v.reports && !reported {
		return
	}
	_, restarts := guest.PendingRestart(n, c.VM)
	e := v.entryOf(c, restarts)
	var service guest.Service
	if g != nil {
		service = g.Service()
	}
	if service.FailedAt.After(v.failedAt) {
		failed := e
		failed.Reason, failed.Failure, v.failedAt = service.Failure, true, service.FailedAt
		r.record(v, service.FailedAt, failed)
	}
	since := m.now
	switch {
	case c.Primary != self && v.recorded.Serving && m.now.Sub(v.diskFailedAt) < minWait:
		e.Reason, e.Failure = "its disk failed", true
	case c.Primary != self && v.recorded.Serving:
		e.Reason = "it was moving to another host"
	case c.Primary != self:
	case !service.Runs:
		r.judgeIdle(m, v, c, g, &e, restarts)
	default:
		since = r.judgeGuest(m, v, c, service, &e)
	}
	if service.Runs || c.Primary != self {
		v.idleSince = time.Time{}
	}
	if booted := service.BootedAt.After(v.bootedAt); booted || e != v.recorded {
		e.Booted, v.bootedAt = booted, service.BootedAt
		detached := e.OneCopy && !v.recorded.OneCopy && v.recorded.Gen != 0 && c.Cause == pool.KindDetach
		e.Dropped = detached && service.Runs && m.now.Sub(service.BootedAt) > minWait && !r.isPlanned(m, v, c) // each boot begins with a brief resync
		if bootsHere := service.Booting && c.Primary == self; (e.Serving || bootsHere) && !planted.On(planted.DaemonOmitsLoss) {
			e.Choice = r.choice(v, c)
		}
		r.record(v, since, e)
	}
}

// noteFenced records the end of a guest on shared storage from which the pool has taken its VM. Unlike a mirrored one, it has served
// until now, and a planned move would have ended it first.
func (r *Recorder) noteFenced(notice *model.Notice) {
	v := r.vms[notice.VM]
	if notice.Kind != model.NoticeFenced || v == nil || !v.recorded.Shared || v.recorded.Off {
		return
	}
	e := v.recorded
	e.Serving, e.Writes = false, false
	e.Reason, e.Failure = "the pool had given it to another host", true
	r.record(v, time.Now(), e)
}

// entryOf returns what the log says of a VM.
func (v *vm) entryOf(c *pool.Config, restarts bool) timeline.VM {
	return timeline.VM{
		Identity: v.identity, Gen: c.Gen, Level: c.Level.String(), Primary: c.Primary, Homes: c.Homes, InSync: c.InSync, Shared: c.Shared,
		Off: c.Off && !restarts, OneCopy: c.Level != model.LevelNone && (c.Exposed() || c.InSync != c.Homes),
	}
}

func (r *Recorder) record(v *vm, since time.Time, e timeline.VM) {
	if since.After(v.recordedAt) {
		v.recordedAt = since
	}
	r.write(v.recordedAt, timeline.Entry{VM: &e})
	if e.Serving && !v.recorded.Serving { // its failover is over, and no power cut must hide that it has acknowledged writes again
		r.pulse.commitHistory()
	}
	v.recorded = e
	v.recorded.Booted, v.recorded.Dropped, v.recorded.Choice = false, false, timeline.Choice{}
}

// judgeIdle says why a VM has no guest on its primary.
func (r *Recorder) judgeIdle(m *moment, v *vm, c *pool.Config, g *guest.VM, e *timeline.VM, restarts bool) {
	n := r.node
	waitsItsTurn := len(r.cfg.Placement.WaitsFor(c.VM)) > 0
	if v.idleSince.IsZero() || c.Off || waitsItsTurn || r.hasOperation(m, v) && restarts {
		v.idleSince = m.now
	}
	switch {
	case restarts && c.Off:
		e.Reason = "it was restarting"
	case c.Off:
	case n.OnlyCopyStale(c.VM):
		e.Reason, e.Failure, v.stale = "its only copy may have lost writes", true, true
	case c.InSync.Has(n.Self()) && n.CopyUnusable(c.VM) && m.now.Sub(v.idleSince) >= minWait:
		e.Reason, e.Failure = "its copy could not be used", true
	case n.Pool().Retired(pool.Part{Component: model.ComponentVM, VM: c.VM}):
		e.Reason, e.Failure = "it had failed too often", true
	case g != nil && g.BootFailure() != "" || m.now.Sub(v.idleSince) >= maxStart:
		e.Reason, e.Failure = "it could not be started", true
	case waitsItsTurn:
		e.Reason = "it was waiting in the start order"
	}
}

// judgeGuest says whether a guest on its primary serves, and returns since when that has been so.
func (r *Recorder) judgeGuest(m *moment, v *vm, c *pool.Config, s guest.Service, e *timeline.VM) (since time.Time) {
	n, partner := r.node, c.Partner(r.node.Self())
	e.Quiet = s.Quiet
	blocked, _ := n.Pairing(c.VM)
	if v.blockedSince = cmp.Or(v.blockedSince, m.now); !blocked && n.Runs(c.VM) {
		v.blockedSince = time.Time{}
	}
	interrupt := func(since time.Time, reason string, failure bool) {
		waiting := *e
		waiting.Reason, waiting.Failure, waiting.OneCopy, waiting.InSync = reason, failure, v.recorded.OneCopy, v.recorded.InSync
		r.record(v, since, waiting)
	}
	// The guest has waited ever since its partner's last heartbeat. That may be over already, so it gets an entry of its own.
	neededPartner := v.recorded.Serving && !v.recorded.OneCopy && v.recorded.Level != model.LevelNone.String() && !c.Shared && !c.Off
	if neededPartner && n.Overdue(partner) && (blocked || e.OneCopy) {
		interrupt(m.now.Add(-n.Silence(partner)), "it waited for "+n.MemberName(partner), m.plans[partner] == "")
	} else if v.recorded.Serving && !m.stalledSince.IsZero() && !c.Shared {
		interrupt(m.stalledSince, "the daemon on "+n.SelfName()+" did not run", true)
	}
	waitsSince, reason := s.OutputHeldSince, "its output was held"
	mayBePlanned := true
	if !v.blockedSince.IsZero() {
		waitsSince, reason = v.blockedSince, "it waited for a decision of the pool"
	} else if m.now.Sub(cmp.Or(s.CaptureSince, m.now)) >= minWait {
		waitsSince, reason = s.CaptureSince, "it waited for a checkpoint"
	} else if !s.DisksFailSince.IsZero() {
		waitsSince, reason = s.DisksFailSince, "its disks returned errors"
		mayBePlanned = c.Off // other work only makes a guest wait
	} else if !s.DisksWaitSince.IsZero() {
		waitsSince, reason = s.DisksWaitSince, "its disks did not answer"
	}
	switch {
	case !waitsSince.IsZero() && m.now.Sub(waitsSince) >= minWait:
		e.Reason, e.Failure = reason, !mayBePlanned || !r.isPlanned(m, v, c) || m.now.Sub(waitsSince) >= maxStart
		if !v.recorded.Serving && e.Gen != v.recorded.Gen { // the wait is on record, and the log's news must not be dated back to it
			return m.now
		}
		return waitsSince
	case !v.blockedSince.IsZero() && !v.recorded.Serving:
		e.Reason, e.Failure = v.recorded.Reason, v.recorded.Failure
	case s.Booting:
		e.Writes = true
	case s.Disconnected && m.oneBridge():
		e.Reason, e.Failure, e.Writes = "its host had no guest network", true, true
	case s.Disconnected:
		e.Serving, e.Doubt = true, "one of the guest networks on "+n.SelfName()+" was down"
	default:
		e.Serving = true
		if i := slices.IndexFunc(m.faults, func(f health.Fault) bool { return f.Unproven && f.Affects(c.VM, c.Homes) }); i >= 0 {
			e.Doubt = m.faults[i].Summary(n.MemberName)
		}
	}
	return m.now
}

// isPlanned reports whether a VM's trouble may follow from what somebody has asked for.
func (r *Recorder) isPlanned(m *moment, v *vm, c *pool.Config) bool {
	n, partner := r.node, c.Partner(r.node.Self())
	away := n.Members().Leaving.Has(partner) || m.plans[partner] != "" || m.plans[n.Self()] != ""
	return c.Off || away || n.Moving(c.VM) != 0 || r.hasOperation(m, v)
}

// hasOperation leaves out backups and snapshots. They may take hours, and interrupt nothing.
func (r *Recorder) hasOperation(m *moment, v *vm) bool {
	return slices.ContainsFunc(m.operations, func(w operations.Work) bool {
		return w.VM == v.identity.Name && !slices.Contains([]string{"backup", "store_backup", "take_snapshot", "scrub"}, w.Command)
	})
}

// followRecoveryCopy keeps the age of a recovery copy on this host, which nobody knows any more once the VM runs on it.
func (r *Recorder) followRecoveryCopy(v *vm, c *pool.Config) {
	if self := r.node.Self(); c.Recovery != self {
		if c.Primary != self { // what it has as a second copy is another matter
			v.complete = time.Time{}
		}
		return
	}
	if report, known := r.cfg.RPO.Report(c); known && report.Age != nil {
		v.complete = r.cfg.RPO.CompleteUntil(c, report)
	}
}

// choice returns an operator's choice of the data with which a VM now serves, unless it has served with that here before.
func (r *Recorder) choice(v *vm, c *pool.Config) (choice timeline.Choice) {
	// A choice in the log is followed by a forced start, for which the VM may first have to be switched on.
	const forcedStart = 3
	var kept volume.KeptCopy
	r.node.Read(volume.KeptCopyKey(c.VM), &kept)
	_, rewound := r.node.Rewound(c.VM)
	chosenInstead := rewound == c.Gen && (kept.Host != r.node.Self() || v.served > kept.Gen)
	switch {
	case kept.Gen != 0 && kept.Gen+forcedStart >= rewound && !chosenInstead:
		choice.Gen, choice.AsOf = kept.Gen+1, r.poolTime(kept.AsOf) // the last guest may have shut down in kept.Gen
		if kept.Snapshot != "" {
			choice.Source = timeline.Snapshot
		} else if kept.Restore != "" {
			choice.Source = timeline.Backup
		}
	case !v.complete.IsZero(), !v.stale && !c.Former.Empty() && c.Homes.Len() == 1:
		choice = timeline.Choice{Gen: rewound, Source: timeline.RecoveryCopy, AsOf: r.poolTime(v.complete)}
	case v.stale:
		choice = timeline.Choice{Gen: rewound, Source: timeline.StaleCopy}
	default:
		choice.Gen = rewound
	}
	if choice.Gen <= v.served {
		choice = timeline.Choice{}
	}
	v.served, v.stale, v.complete = c.Gen, false, time.Time{}
	return choice
}
