package backup

import (
	"context"
	"errors"
	"io"
	"slices"
	"time"

	"holdfast/engine/model"
	"holdfast/engine/pool"
	"holdfast/xen/core/events"
	"holdfast/xen/core/metrics"
	"holdfast/xen/core/node"
	"holdfast/xen/disk/archive"
	"holdfast/xen/disk/repository"
	"holdfast/xen/pool/cluster"
	"holdfast/xen/pool/operations"
	"holdfast/xen/pool/placement"
	"holdfast/xen/pool/policyfile"
	"holdfast/xen/pool/settings"
	"holdfast/xen/pool/snapshots"
)

const (
	// checkInterval is how often a member looks for backups that are due.
	checkInterval = 2 * time.Second
	// The wait after a failure doubles from firstRetry to lastRetry, but is never longer than the schedule's interval.
	firstRetry, lastRetry = 30 * time.Second, time.Hour
	// maxHoldUp is how long a destination may take no data while another one waits for the VM, whose disks have one image at a time.
	// It is never longer than its schedule's interval.
	maxHoldUp = 10 * time.Minute

	methodDestinations = "backup.destinations"
)

// ErrNotNow is wrapped by Config.Write for a VM that will soon be ready or gone, such as one that is starting.
var ErrNotNow = errors.New("the VM cannot be backed up now")

// errHoldsUp cancels a job, which then counts as failed.
var errHoldsUp = errors.New("it took no data for too long, while other work was waiting for the VM's disks")

// Config is what a Scheduler needs.
type Config struct {
	Node       *node.Node
	Events     *events.Log
	Metrics    *metrics.Set
	Placement  *placement.Controller
	Operations *operations.Registry

	Pool         string
	Destinations *Registry
	// Write writes a backup of a VM on this host, and returns its manifest. It is called outside the loop.
	Write func(ctx context.Context, vm string, to io.Writer, progress func(percent uint32)) (archive.Manifest, error)
	// Ready returns the error with which Read would fail at once. Read calls use with an image for an incremental backup, and returns
	// only the errors of that image. Both are called outside the loop.
	Ready func(ctx context.Context, vm string) error
	Read  func(ctx context.Context, vm string, use func(repository.Image)) error
	// Snapshot is like Write, for a scheduled snapshot. Snapshots deletes the old ones.
	Snapshot  func(ctx context.Context, vm string, progress func(percent uint32)) (snapshots.Entry, error)
	Snapshots *snapshots.Keeper
	// ImageUse returns when the present image of a VM's disks on this host was taken, and last read. Both are zero if there is none.
	ImageUse func(model.VMID) (taken, read time.Time)
}

// Scheduler is one member's part in the scheduled backups.
type Scheduler struct {
	cfg    Config
	node   *node.Node
	states map[stateKey]*state
	busy   map[string]bool // the destinations in use

	checkers map[string]checker // by destination
}

type stateKey struct {
	id string // see Record.ID
	to string
}

// state is what only this member knows of a VM's backups to one destination. It lasts for as long as the schedule is the same.
type state struct {
	schedule policyfile.Schedule
	running  *job
	percent  *uint32 // nil until the backup has data
	failures int     // in a row
	retryAt  time.Time
	failed   *job      // the last attempt that is to be repeated
	overdue  bool      // as it was announced
	heldUp   time.Time // when a job was last cancelled with errHoldsUp
}

// outdatedBy reports whether a schedule needs a new state. A running backup continues.
func (v *state) outdatedBy(schedule policyfile.Schedule) bool {
	return v.running == nil && v.schedule != schedule
}

// New returns a Scheduler.
func New(cfg Config) *Scheduler {
	return &Scheduler{cfg: cfg, node: cfg.Node, states: map[stateKey]*state{}, busy: map[string]bool{}, checkers: map[string]checker{}}
}

// Destinations asks a host for the names of its destinations. It is not for the loop.
func Destinations(ctx context.Context, c *cluster.Cluster, host model.NodeID) ([]string, error) {
	names, err := cluster.Ask[struct{}, []string](ctx, c, host, methodDestinations, &struct{}{}, 0)
	if err != nil {
		return nil, err
	}
	return *names, nil
}

// Percent returns the progress of the backup that this host is making of a VM to a destination, or nil.
func (s *Scheduler) Percent(r Record, to string) *uint32 {
	if v := s.states[stateKey{r.ID, to}]; v != nil {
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
	now, before := time.Now().In(settings.Read(n).Zone), s.states
	s.states = map[stateKey]*state{}
	var due []*job
	for _, c := range n.VMs() {
		for _, k := range []kind{ofSnapshots, ofBackups} {
			schedule := k.schedule(s.cfg.Placement.Policies(), n.DefinedName(c.VM))
			r, changed := k.read(n, c.VM).Following(schedule, now)
			jobs := s.follow(c.VM, r, schedule, before, now)
			if changed { // a job needs the record in the log
				commands = append(commands, n.Write(k.key(c.VM), r))
			} else if len(jobs) > 0 && s.isHost(&c) {
				due = append(due, jobs...)
			}
		}
	}
	for key, v := range before {
		if v.running != nil && s.states[key] != v {
			v.running.cancel(errRescheduled)
		}
	}
	s.begin(due, now)
	s.startChecks()
	return commands
}

// follow carries the states of a schedule over from the last check, announces what has become overdue, and returns the jobs that are due.
func (s *Scheduler) follow(vm model.VMID, r Record, schedule policyfile.Schedule, before map[stateKey]*state, now time.Time) (due []*job) {
	for _, single := range schedule.Each() {
		name, key, standing := s.node.VMName(vm), stateKey{r.ID, single.To}, r.At(single.To)
		v := before[key]
		if v == nil || v.outdatedBy(single) {
			v = &state{schedule: single}
		}
		s.states[key] = v
		overdue := standing.Overdue(single, now)
		if overdue && !v.overdue {
			s.reportOverdue(name, single, standing)
		}
		v.overdue = overdue
		if v.running == nil && !now.Before(v.retryAt) && !now.Before(standing.Next(single, now)) {
			backups := series{Schedule: single, pool: s.cfg.Pool, vm: name, id: r.ID}
			due = append(due, &job{series: backups, number: vm, last: standing.Last.Time, state: v})
		}
	}
	return due
}

// begin begins those of some jobs whose destination and VM are free, in the order in which they have had their last turn.
func (s *Scheduler) begin(due []*job, now time.Time) {
	lastTurn := func(j *job) time.Time { return slices.MaxFunc([]time.Time{j.last, j.state.heldUp}, time.Time.Compare) }
	slices.SortStableFunc(due, func(a, b *job) int { return lastTurn(a).Compare(lastTurn(b)) })
	n, begun := s.node, map[model.VMID]bool{}
	for _, j := range due {
		if s.busy[j.To] || begun[j.number] {
			continue
		}
		if taken, read := s.cfg.ImageUse(j.number); !taken.IsZero() {
			s.cancelIdleHolder(j.number, taken, read)
			continue
		}
		if failed := j.state.failed; failed != nil && failed.last.Equal(j.last) { // no host has stored a backup since
			j.retried = failed.operation()
		}
		j.host, j.zone, j.mounts = n.SelfName(), now.Location(), knownMounts(n, n.VMs())
		j.ctx, j.cancel = context.WithCancelCause(n.Context())
		s.busy[j.To], begun[j.number], j.state.running = true, true, j
		go s.attempt(j)
	}
}

// cancelIdleHolder cancels the job that has a VM's image, if it has stopped reading. A job reports progress while it has an image. One
// that has not done so since this image was taken is being verified or pruned, and the image is another job's or an operator's.
func (s *Scheduler) cancelIdleHolder(vm model.VMID, taken, read time.Time) {
	for _, v := range s.states {
		j := v.running
		if j == nil || j.isSnapshot() || j.number != vm || j.progressed.Before(taken) {
			continue
		}
		if idle := min(time.Since(read), time.Since(j.progressed)); idle > min(maxHoldUp, j.Every) {
			j.cancel(errHoldsUp)
			v.heldUp = time.Now()
		}
	}
}

// isHost reports whether this member has to back up a VM. If that is off and its host is lost, the other one stands in.
func (s *Scheduler) isHost(c *pool.Config) bool {
	if _, reached := s.node.Reach(); !reached.Has(c.Primary) {
		return Host(c, s.node.Self()) == s.node.Self()
	}
	return Host(c) == s.node.Self()
}
