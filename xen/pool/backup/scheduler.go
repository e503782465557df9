package backup

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"io"
	"slices"
	"strings"
	"time"

	"holdfast/engine/model"
	"holdfast/engine/pool"
	"holdfast/xen/core/events"
	"holdfast/xen/core/metrics"
	"holdfast/xen/core/node"
	"holdfast/xen/pool/cluster"
	"holdfast/xen/pool/operations"
	"holdfast/xen/pool/placement"
	"holdfast/xen/pool/policyfile"
	"holdfast/xen/pool/settings"
)

const (
	// checkInterval is how often a member looks for backups that are due.
	checkInterval = 2 * time.Second
	// The wait after a failure doubles from firstRetry to lastRetry, but is never longer than the schedule's interval.
	firstRetry, lastRetry = 30 * time.Second, time.Hour

	methodDestinations = "backup.destinations"
)

// ErrNotNow is wrapped by Config.Write for a VM that will soon be ready or gone, such as one that is starting.
var ErrNotNow = errors.New("the VM cannot be backed up now")

// Config is what a Scheduler needs.
type Config struct {
	Node       *node.Node
	Events     *events.Log
	Metrics    *metrics.Set
	Placement  *placement.Controller
	Operations *operations.Registry

	Pool         string
	Destinations *Registry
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
	running  *job
	percent  *uint32 // nil until the backup has data
	failures int     // in a row
	retryAt  time.Time
	failed   *job // the last attempt that is to be repeated
	overdue  bool // as it was announced
}

// outdatedBy reports whether a schedule needs a new state. A running backup continues unless its destination has changed.
func (v *state) outdatedBy(schedule policyfile.Schedule) bool {
	if v.running != nil {
		return v.schedule.To != schedule.To
	}
	return v.schedule != schedule
}

// New returns a Scheduler.
func New(cfg Config) *Scheduler {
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
		var commands []model.Command
		_ = s.node.Do(func() { commands = s.check() }) // or the daemon ends
		for _, command := range commands {
			if err := s.node.Commit(s.node.Context(), command); err != nil { // another member may have been faster
				break
			}
		}
	}
}

// check begins the backups that are due, and returns the commands that record which schedules are on. Every member writes those, so
// that a backup becomes overdue also on a host that is down.
func (s *Scheduler) check() (commands []model.Command) {
	n := s.node
	if !n.Decides() { // the VMs may have moved, and no backup could be recorded
		return nil
	}
	policies, now, before := s.cfg.Placement.Policies(), time.Now().In(settings.Read(n).Zone), s.vms
	s.vms = map[string]*state{}
	var due []*job
	for _, c := range n.VMs() {
		name, r := n.VMName(c.VM), Read(n, c.VM)
		schedule := policies.Schedule(n.DefinedName(c.VM))
		if on := schedule.To != ""; on == r.Since.IsZero() {
			commands = append(commands, n.Write(recordKey(c.VM), r.switched(on, now)))
			continue
		} else if !on {
			continue
		}
		v := before[r.ID]
		if v == nil || v.outdatedBy(schedule) {
			v = &state{schedule: schedule}
		}
		s.vms[r.ID] = v
		overdue := r.Overdue(schedule, now)
		if overdue && !v.overdue {
			s.cfg.Events.Say(events.BackupOverdue, name, "")
		}
		v.overdue = overdue
		if next := r.Next(schedule, now); s.isHost(&c) && v.running == nil && !now.Before(v.retryAt) && !now.Before(next) {
			backups := series{Schedule: schedule, pool: s.cfg.Pool, vm: name, id: r.ID}
			j := &job{series: backups, number: c.VM, last: r.Last.Time, state: v}
			if v.failed != nil && v.failed.last.Equal(j.last) { // no host has stored a backup since
				j.retried = v.failed.operation()
			}
			due = append(due, j)
		}
	}
	for id, v := range before {
		if v.running != nil && s.vms[id] != v {
			v.running.cancel(errRescheduled)
		}
	}
	slices.SortStableFunc(due, func(a, b *job) int { return a.last.Compare(b.last) })
	for _, j := range due {
		if !s.busy[j.To] {
			j.host, j.zone, j.mounts = n.SelfName(), now.Location(), knownMounts(n, n.VMs())
			j.ctx, j.cancel = context.WithCancelCause(n.Context())
			s.busy[j.To], j.state.running = true, j
			go s.attempt(j)
		}
	}
	return commands
}

// switched returns the record of a schedule that is turned on or off.
func (r Record) switched(on bool, now time.Time) Record {
	const idLength = 10 // 50 bits
	r.ID, r.Since, r.Failure = cmp.Or(r.ID, strings.ToLower(rand.Text()[:idLength])), time.Time{}, ""
	r.NotPruned, r.NoRetry = "", Attempt{}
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
