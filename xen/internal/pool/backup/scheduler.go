package backup

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"time"

	"holdfast/engine/model"
	"holdfast/engine/pool"
	"holdfast/xen/api"
	"holdfast/xen/internal/core/events"
	"holdfast/xen/internal/core/metrics"
	"holdfast/xen/internal/core/node"
	"holdfast/xen/internal/pool/cluster"
	"holdfast/xen/internal/pool/placement"
	"holdfast/xen/internal/pool/policyfile"
	"holdfast/xen/internal/pool/settings"
	"holdfast/xen/member"
)

const (
	// checkInterval is how often a member looks for backups that are due.
	checkInterval = 2 * time.Second
	// The wait after a failure doubles from firstRetry to lastRetry, but is never longer than the schedule's interval.
	firstRetry, lastRetry = 30 * time.Second, time.Hour

	methodDestinations = "backup.destinations"
)

// ErrNotNow is returned by Config.Write for a VM that will soon be ready or gone, such as one that is starting.
var ErrNotNow = errors.New("the VM cannot be backed up now")

// Config is what a Scheduler needs.
type Config struct {
	Node      *node.Node
	Events    *events.Log
	Metrics   *metrics.Set
	Cluster   *cluster.Cluster
	Placement *placement.Controller

	Pool         string
	Destinations member.Destinations
	// Write writes a backup of a VM on this host, and returns its instant. It is called outside the loop.
	Write func(ctx context.Context, vm string, to io.Writer, progress func(percent uint32)) (time.Time, error)
}

// Scheduler is one member's part in the scheduled backups.
type Scheduler struct {
	cfg  Config
	node *node.Node
	vms  map[string]*state // by Record.ID
	busy map[string]bool   // the destinations in use
}

// state is what only this member knows of a VM's backups. It lasts for as long as the schedule is the same.
type state struct {
	schedule policyfile.Schedule
	running  bool
	percent  *uint32 // nil until the backup has data
	failures int     // in a row
	retryAt  time.Time
	overdue  bool // as it was announced
}

// New returns a Scheduler, and registers it with the cluster.
func New(cfg Config) *Scheduler {
	cluster.Handle(cfg.Cluster, methodDestinations, func(context.Context, model.NodeID, *struct{}) (*[]string, error) {
		return new(slices.Sorted(maps.Keys(cfg.Destinations))), nil
	})
	return &Scheduler{cfg: cfg, node: cfg.Node, vms: map[string]*state{}, busy: map[string]bool{}}
}

// Destinations asks a host for the names of its destinations. It is not for the loop.
func Destinations(ctx context.Context, c *cluster.Cluster, host model.NodeID) ([]string, error) {
	names, err := cluster.Ask[struct{}, []string](ctx, c, host, methodDestinations, &struct{}{}, 0)
	if err != nil {
		return nil, err
	}
	return *names, nil
}

// Percent returns the progress of the backup that this host is making of a VM, or nil.
func (s *Scheduler) Percent(r Record) *uint32 {
	if v := s.vms[r.ID]; v != nil {
		return v.percent
	}
	return nil
}

// Run makes backups until the node ends. It is not for the loop.
func (s *Scheduler) Run() {
	for s.node.Tick(checkInterval) {
		var orders []model.Order
		_ = s.node.Do(func() { orders = s.check() }) // or the daemon ends
		for _, order := range orders {
			if err := s.node.Commit(s.node.Context(), order); err != nil { // another member may have been faster
				break
			}
		}
	}
}

// job is one attempt at a backup.
type job struct {
	series
	number model.VMID
	last   time.Time
	state  *state
}

// check begins the backups that are due, and returns the orders that record which schedules are on. Every member writes those, so
// that a backup becomes overdue also on a host that is down or has an earlier release.
func (s *Scheduler) check() (orders []model.Order) {
	n := s.node
	if !n.Decides() { // the VMs may have moved, and no backup could be recorded
		return nil
	}
	policies, now, before := s.cfg.Placement.Policies(), time.Now().In(settings.Read(n).Zone), s.vms
	s.vms = map[string]*state{}
	var due []job
	for _, c := range n.VMs() {
		name, r := n.VMName(c.VM), Read(n, c.VM)
		schedule := policies.Schedule(n.DefinedName(c.VM))
		if on := schedule.To != ""; on == r.Since.IsZero() {
			orders = append(orders, n.Write(recordKey(c.VM), r.switched(on, now)))
			continue
		} else if !on {
			continue
		}
		v := before[r.ID]
		if v == nil || v.schedule != schedule && !v.running {
			v = &state{schedule: schedule}
		}
		s.vms[r.ID] = v
		overdue := r.Overdue(schedule, now)
		if overdue && !v.overdue {
			s.cfg.Events.Say(events.BackupOverdue, name, "")
		}
		v.overdue = overdue
		if next := r.Next(schedule, now); s.isHost(&c) && !v.running && !now.Before(v.retryAt) && !now.Before(next) {
			due = append(due, job{series{schedule, s.cfg.Pool, name, r.ID}, c.VM, r.Last.Time, v})
		}
	}
	slices.SortStableFunc(due, func(a, b job) int { return a.last.Compare(b.last) })
	for _, j := range due {
		if !s.busy[j.To] {
			s.busy[j.To], j.state.running = true, true
			go s.attempt(j)
		}
	}
	return orders
}

// switched returns the record of a schedule that is turned on or off.
func (r Record) switched(on bool, now time.Time) Record {
	const idLength = 10 // 50 bits
	r.ID, r.Since, r.Failure = cmp.Or(r.ID, strings.ToLower(rand.Text()[:idLength])), time.Time{}, ""
	if on {
		r.Since = now.UTC()
	}
	return r
}

// isHost reports whether this member has to back up a VM. If that is off and its host is lost, the other one stands in.
func (s *Scheduler) isHost(c *pool.Config) bool {
	if _, reached := s.node.Reach(); !reached.Has(c.Primary) {
		return Host(c, s.node.Self()) == s.node.Self()
	}
	return Host(c) == s.node.Self()
}

// attempt makes one backup, and records the outcome. It is not for the loop.
func (s *Scheduler) attempt(j job) {
	ctx := s.node.Context()
	stored, byDestination, err := s.store(ctx, j)
	switch {
	case ctx.Err() != nil:
	case errors.Is(err, ErrNotNow):
		s.node.Post(func() { j.state.retryAt = time.Now().Add(2 * checkInterval) }) // lets the other VMs go first
	case err != nil:
		s.failed(ctx, j, events.Reason(err), byDestination)
	default:
		s.succeeded(ctx, j, stored)
	}
	s.node.Post(func() {
		j.state.running, j.state.percent = false, nil
		delete(s.busy, j.To)
	})
}

// store writes a backup to its destination. byDestination says that an error is the destination's.
func (s *Scheduler) store(ctx context.Context, j job) (_ Stored, byDestination bool, _ error) {
	d, known := s.cfg.Destinations[j.To]
	if !known {
		return Stored{}, true, fmt.Errorf("%s has no [backups.%s]", node.ConfigFile, j.To)
	}
	to := &lazyUpload{begin: func() (upload, error) { return destinationOf(d).begin(ctx, j.series) }}
	defer to.close()
	instant, err := s.cfg.Write(ctx, j.vm, to, func(percent uint32) { s.node.Post(func() { j.state.percent = &percent }) })
	if err == nil {
		to.err = to.commit(instant)
	}
	return Stored{Time: instant.UTC(), Bytes: to.bytes, To: j.To}, to.err != nil, cmp.Or(to.err, err)
}

func (s *Scheduler) succeeded(ctx context.Context, j job, stored Stored) {
	var now policyfile.Schedule
	if !s.update(ctx, j, func(r *Record) {
		stored.Host, now = s.node.SelfName(), s.cfg.Placement.Policies().Schedule(s.node.DefinedName(j.number))
		r.Last, r.Failure, j.state.failures, j.state.percent = stored, "", 0, nil
	}) {
		return
	}
	s.cfg.Metrics.Backup(j.vm, true, stored.Time)
	s.cfg.Events.Say(events.BackupStored, j.vm, "", stored.Host, api.Time(stored.Time), j.To, api.Size(stored.Bytes))
	if now != j.Schedule { // more may have to be kept now
		return
	}
	if err := destinationOf(s.cfg.Destinations[j.To]).prune(ctx, j.series, stored.Time); err != nil && ctx.Err() == nil {
		s.cfg.Events.Say(events.BackupPruneFailed, j.vm, "", stored.Host, j.To, events.Reason(err))
	}
}

// failed plans the next attempt. A backup that only a reboot or a move of its VM has interrupted is no reason for an alert, so that
// kind of failure is recorded only if it repeats.
func (s *Scheduler) failed(ctx context.Context, j job, reason string, byDestination bool) {
	s.cfg.Metrics.Backup(j.vm, false, time.Time{})
	var host string
	var failures int
	if s.node.Do(func() {
		j.state.retryAt = time.Now().Add(min(firstRetry<<min(j.state.failures, 10), lastRetry, j.Every))
		j.state.failures++
		host, failures = s.node.SelfName(), j.state.failures
	}) != nil {
		return
	}
	reason = strings.TrimSuffix(reason, ".")
	if !byDestination && failures == 1 {
		s.cfg.Events.Say(events.BackupInterrupted, j.vm, "", reason)
		return
	}
	s.cfg.Events.Say(events.BackupNotStored, j.vm, "", host, j.To, reason)
	s.update(ctx, j, func(r *Record) {
		if !r.Since.IsZero() && r.Last.Time.Equal(j.last) { // or it is off, or the VM's next host has made the backup
			r.Failure = fmt.Sprintf("%s on %s: %s", j.To, host, reason)
		}
	})
}

// update changes a job's record, however long the pool cannot decide. It returns false if the VM is gone, or the daemon ends. change
// runs in the loop; update does not.
func (s *Scheduler) update(ctx context.Context, j job, change func(*Record)) bool {
	gone := errors.New("the VM is gone")
	for {
		err := s.node.Rewrite(ctx, func() (model.Order, error) {
			r := Read(s.node, j.number)
			if r.ID != j.id {
				return model.Order{}, gone
			}
			change(&r)
			return s.node.Write(recordKey(j.number), r), nil
		})
		if err == nil || errors.Is(err, gone) || !s.node.Sleep(checkInterval) {
			return err == nil
		}
	}
}
