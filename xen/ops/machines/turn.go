package machines

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"holdfast/engine/model"
	"holdfast/xen/api"
	"holdfast/xen/api/goal"
	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/core/events"
	"holdfast/xen/core/node"
	"holdfast/xen/ops/upgrade"
)

const (
	// stepInterval is the time between two attempts at a step.
	stepInterval = 2 * time.Second
	// awayLimit is how long a member may take to shut down, and to be heard again. Large servers test their memory for many minutes.
	awayLimit = 30 * time.Minute
	// healthLimit is how long the pool may lack redundancy while no resync is running.
	healthLimit = 15 * time.Minute
	// evacuationLimit allows for several attempts to migrate large guests.
	evacuationLimit = 2 * time.Hour
	// stallLimit is how long resyncs may go without gaining a percent.
	stallLimit = 2 * time.Hour
	// returnTime is how long a member must have been of use before it counts as back. A daemon that keeps crashing is heard now and then.
	returnTime = time.Minute
	// packagesLimit ends the wait for a download or a package's script that hangs.
	packagesLimit = 2 * time.Hour
	// settleTime is how long the pool must have been healthy before a turn ends. A failure may show only after a moment.
	settleTime = 10 * time.Second
	// kitFile is the witness's copy of the kit, in its state folder.
	kitFile = "kit.iso"
)

// turn is what this daemon remembers of one step. A step begins again if the daemon restarts.
type turn struct {
	position
	confirmed bool              // this member's log has caught up since it came to the step
	since     time.Time         // of the step's beginning, or of its last progress
	healthy   time.Time         // since when the pool has been; zero: it is not
	failing   time.Time         // since when each attempt has ended in an error; zero: the last has not
	copying   time.Time         // when a resync was last seen
	done      bool              // the step's action has succeeded, and it only waits
	copied    map[resync]uint32 // the highest percentage so far
	release   func()            // ends its reservation of the pool; nil: it has none
}

// resync is that of a VM's disks, or the copy of its memory.
type resync struct {
	vm    string
	state v1.VM_State
}

// failure stops a rollout. It is a clause.
type failure string

func (f failure) Error() string { return string(f) }

func fail(cause error) error { return failure(asClause(cause.Error())) }

func asClause(text string) string { return strings.TrimSuffix(strings.TrimSpace(text), ".") }

func (s *Service) runRollouts() {
	n, ctx := s.node, s.node.Context()
	for n.Tick(stepInterval) {
		var r record
		var pool *node.Snapshot
		if n.Do(func() {
			if r = readRecord(n); r.State == running || r.Held {
				pool = n.SnapshotOf(n.Pool())
			}
		}) != nil {
			return
		}
		if r.position() != s.turn.position {
			s.enter(&r)
		}
		var err error
		switch {
		case r.State == running:
			err = s.takeStep(ctx, pool, &r)
		case r.Held && pool.Decides() && !pool.Members().Maintenance.Has(r.member()): // a later maintenance is an operator's
			err = s.advance(ctx, &r, func(r *record) { r.Held = r.Held && n.Members().Maintenance.Has(r.member()) })
		}
		if r.State == running {
			err = s.limitRepetitions(err)
		}
		if why, is := errors.AsType[failure](err); is && ctx.Err() == nil {
			err = s.stop(ctx, &r, why)
		}
		if err != nil && !errors.Is(err, errSuperseded) && ctx.Err() == nil {
			n.Log().Warn("a step of the rollout is repeated", "step", r.Step, "error", err)
		}
	}
}

// limitRepetitions turns the error of a step into a failure if the step has had nothing but errors for a long time.
func (s *Service) limitRepetitions(err error) error {
	if err != nil {
		s.turn.healthy = time.Time{} // nobody has seen that it still is
	}
	switch {
	case err == nil || errors.Is(err, errSuperseded) || errors.As(err, new(failure)):
		s.turn.failing = time.Time{}
	case s.turn.failing.IsZero():
		s.turn.failing = time.Now()
	case time.Since(s.turn.failing) > awayLimit:
		return fail(err)
	}
	return err
}

func (s *Service) enter(r *record) {
	s.node.Later(model.Event{Kind: model.EventRebooting, Hosts: r.rebooting()})
	// A member that is about to go away keeps its reservation, even if the rollout ends.
	if release := s.turn.release; release != nil && s.turn.done {
		time.AfterFunc(awayLimit, release)
	} else if release != nil {
		release()
	}
	s.turn = turn{position: r.position(), since: time.Now(), copied: map[resync]uint32{}}
	if needsKit := r.State == running && slices.Contains(r.Remaining, s.node.Self()); !needsKit {
		_ = os.Remove(filepath.Join(s.cfg.State, kitFile)) // only a witness has one
	}
}

func (s *Service) stop(ctx context.Context, r *record, why failure) error {
	if err := s.advance(ctx, r, func(r *record) { r.State, r.Failure = stopped, fmt.Sprintf("%.2000s", why) }); err != nil {
		return err
	}
	return s.announce(events.RolloutStopped, r)
}

// announce adds an event with the state of the rollout.
func (s *Service) announce(kind *events.Kind, about *record) error {
	return s.node.Do(func() {
		s.cfg.Events.Say(kind, "", s.node.MemberName(about.member()), s.summary(new(readRecord(s.node))))
	})
}

func (s *Service) takeStep(ctx context.Context, pool *node.Snapshot, r *record) error {
	switch {
	case !pool.Decides():
		s.turn.confirmed, s.turn.since = false, time.Now()
		return nil
	case r.member() != pool.Self():
		return s.watch(ctx, pool, r)
	case !s.turn.confirmed: // a member that has been away may have a record that was cancelled long ago
		limited, cancel := context.WithTimeout(ctx, storeTimeout)
		defer cancel()
		err := s.node.CatchUp(limited)
		s.turn.confirmed = err == nil
		return err
	}
	status, err := s.cfg.Status(ctx)
	switch {
	case err != nil:
		return err
	case status.PowerDown != nil:
		return failure("the pool was powered down")
	}
	switch r.Step {
	case preparing:
		return s.prepare(ctx, pool, r, status)
	case evacuating:
		return s.evacuate(ctx, pool, r, status)
	case installing:
		return s.install(ctx, r)
	case rebooting:
		return s.goAway(ctx, pool, r, status)
	}
	return s.rejoin(ctx, pool, r, status)
}

// watch stops the rollout if another member does not come back from its turn.
func (s *Service) watch(ctx context.Context, pool *node.Snapshot, r *record) error {
	if !pool.Members().All().Has(r.member()) {
		return failure("it has left the pool")
	}
	why := "unreachable"
	if heard, _ := pool.Reach(); heard.Has(r.member()) {
		status, err := s.cfg.Status(ctx)
		if err != nil {
			return err
		}
		if !cannotVote(status, pool.MemberName(r.member())) {
			if s.healthyFor(returnTime) {
				s.turn.since = time.Now()
			}
			return nil
		}
		why = "unable to write the pool's log"
	}
	if s.turn.healthy = (time.Time{}); time.Since(s.turn.since) > awayLimit {
		return failure(fmt.Sprintf("it has been %s for %.0f minutes", why, awayLimit.Minutes()))
	}
	return nil
}

// healthyFor notes that all is well, and reports whether it has been for some time.
func (s *Service) healthyFor(d time.Duration) bool {
	if s.turn.healthy.IsZero() {
		s.turn.healthy = time.Now()
	}
	return time.Since(s.turn.healthy) >= d
}

// wait is the result of a step that cannot go on yet.
func (s *Service) wait(limit time.Duration, why string) error {
	s.turn.healthy = time.Time{}
	if time.Since(s.turn.since) > limit {
		return failure(fmt.Sprintf("it has waited for %.0f minutes. %s", limit.Minutes(), asClause(why)))
	}
	return nil
}

// waitForPool is wait for redundancy. A resync may take as long as it makes progress, but not begin again for ever.
func (s *Service) waitForPool(status *v1.StatusResponse, why string) error {
	for _, v := range status.Vms {
		if v.CopiedPercent == nil {
			continue
		}
		s.turn.copying = time.Now()
		key := resync{v.Name, v.State}
		if best, seen := s.turn.copied[key]; !seen || *v.CopiedPercent > best {
			s.turn.copied[key], s.turn.since = *v.CopiedPercent, time.Now()
		}
	}
	if time.Since(s.turn.copying) < healthLimit {
		return s.wait(stallLimit, why)
	}
	return s.wait(healthLimit, why)
}

// proceed takes the rollout to another step of this member.
func (s *Service) proceed(ctx context.Context, r *record, next step) error {
	return s.advance(ctx, r, func(r *record) {
		if r.Step = next; next == rebooting {
			r.Boot = s.boot(r)
		}
	})
}

// boot returns what changes when this member has been away.
func (s *Service) boot(r *record) string {
	if r.Work == restart {
		return s.incarnation
	}
	return s.cfg.Boot
}

// needsEvacuation reports whether the turn is that of a host which reboots.
func needsEvacuation(pool *node.Snapshot, r *record) bool {
	return r.Work != restart && pool.Members().Hosts.Has(r.member())
}

// prepare does all that can fail without harm while the member is still in service.
func (s *Service) prepare(ctx context.Context, pool *node.Snapshot, r *record, status *v1.StatusResponse) error {
	if r.Work == update && !s.turn.done {
		return s.download(ctx, r, status)
	}
	survey, err := s.cfg.Upgrade.Survey(ctx)
	if err != nil {
		return err
	}
	if err := obstacle(pool, r, survey, status); err != nil {
		return s.waitForPool(status, err.Error())
	}
	mustEvacuate := needsEvacuation(pool, r) && !pool.Members().Maintenance.Has(pool.Self())
	if mustEvacuate {
		if err := cmp.Or(s.checkGuests(ctx, r), checkMigrations(pool, r, status)); err != nil {
			return err
		}
	}
	// The record has the maintenance before the pool does, so that none is left behind.
	if err := s.advance(ctx, r, func(r *record) { r.Held, r.Faults = r.Held || mustEvacuate, faultsOf(status) }); err != nil {
		return err
	}
	if mustEvacuate {
		answer, err := s.give(ctx, r, maintainCommand(status.By))
		if err != nil {
			return err
		}
		if answer.State != v1.DoResponse_DONE {
			return s.wait(healthLimit, answer.Text)
		}
	}
	return s.proceed(ctx, r, evacuating)
}

// checkGuests stops the rollout if a reboot would stop a guest. Without a list of the guests, the step is repeated.
func (s *Service) checkGuests(ctx context.Context, r *record) error {
	err := s.refuseStoppingGuests(ctx, r, r.member())
	if refusal, is := errors.AsType[*upgrade.Refusal](err); is && refusal.Code == model.CodeInvalid {
		return fail(err)
	}
	return err
}

// checkMigrations stops the rollout rather than shut a VM down unannounced. An update of the other host can change its CPU features.
func checkMigrations(pool *node.Snapshot, r *record, status *v1.StatusResponse) error {
	for _, v := range status.Vms {
		if v.RunsOn == status.By && movesByShutdown(v) && !slices.Contains(r.Shutdowns, pool.FindVM(v.Name)) {
			return failure(fmt.Sprintf("%s would have to shut down for its move, because %s. A repetition accepts that", v.Name, v.Migration.Reason))
		}
	}
	return nil
}

func maintainCommand(host string) *v1.DoRequest {
	return &v1.DoRequest{Order: &v1.DoRequest_Maintain{Maintain: &v1.AboutMember{Member: host}}}
}

// faultsOf returns the failed components of the member that has made a status.
func faultsOf(status *v1.StatusResponse) (subjects []string) {
	for _, c := range status.FailedComponents {
		if c.Member == status.By || c.Peer == status.By {
			subjects = append(subjects, c.Subject)
		}
	}
	return subjects
}

// download ends the turn of a member that has nothing to do.
func (s *Service) download(ctx context.Context, r *record, status *v1.StatusResponse) error {
	ctx, cancel := context.WithTimeout(ctx, packagesLimit)
	defer cancel()
	packages, err := s.packages(ctx, r)
	if err != nil {
		return s.wait(awayLimit, err.Error())
	}
	downloaded, err := s.call(ctx, &v1.HelperRequest{Job: &v1.HelperRequest_Download{Download: packages}})
	if err != nil {
		return fail(err)
	}
	machine, err := s.publish(ctx)
	if err != nil {
		return s.wait(awayLimit, err.Error())
	}
	i := slices.IndexFunc(status.Members, func(m *v1.Member) bool { return m.Name == status.By })
	awaitsRestart := i >= 0 && status.Members[i].InstalledVersion != status.Members[i].Version
	if downloaded.Changes > 0 || machine.GetRebootNeeded() || awaitsRestart || r.Held {
		s.turn.done, s.turn.since = true, time.Now()
		return nil
	}
	return s.finish(ctx, r, true)
}

// packages returns the source of the update on this machine.
func (s *Service) packages(ctx context.Context, r *record) (*v1.HelperRequest_Packages, error) {
	if r.Kit == "" {
		return &v1.HelperRequest_Packages{}, nil
	}
	path, err := s.cfg.Discs.Obtain(ctx, r.Kit, r.KitHash, filepath.Join(s.cfg.State, kitFile))
	if err != nil {
		return nil, fmt.Errorf("the kit is not available: %w", err)
	}
	return &v1.HelperRequest_Packages{Kit: path}, nil
}

// evacuation says how far this host is from running no VM, or returns "". It fails if an operator has put the host back into service.
func evacuation(pool *node.Snapshot, r *record, status *v1.StatusResponse) (string, error) {
	if !needsEvacuation(pool, r) {
		return "", nil
	}
	switch progress := goal.Of(maintainCommand(status.By), nil)(status); progress.State {
	case v1.Operation_SUCCEEDED:
		return "", nil
	case v1.Operation_RUNNING:
		return progress.Text, nil
	}
	return "", failure("somebody has ended its maintenance")
}

func (s *Service) evacuate(ctx context.Context, pool *node.Snapshot, r *record, status *v1.StatusResponse) error {
	switch pending, err := evacuation(pool, r, status); {
	case err != nil:
		return err
	case pending != "":
		return s.wait(evacuationLimit, pending)
	case r.Work == update:
		return s.proceed(ctx, r, installing)
	}
	return s.proceed(ctx, r, rebooting)
}

func (s *Service) install(ctx context.Context, r *record) error {
	limited, cancel := context.WithTimeout(ctx, packagesLimit)
	defer cancel()
	packages, err := s.packages(limited, r)
	if err != nil {
		return s.wait(awayLimit, err.Error())
	}
	_, err = s.call(limited, &v1.HelperRequest{Job: &v1.HelperRequest_Install{Install: packages}})
	if s.requestReport(); err != nil {
		return fail(err)
	}
	return s.proceed(ctx, r, rebooting)
}

// goAway reboots the machine, or restarts its daemon. It checks the pool once more, because an installation takes a while.
func (s *Service) goAway(ctx context.Context, pool *node.Snapshot, r *record, status *v1.StatusResponse) error {
	if r.Boot != s.boot(r) {
		return s.proceed(ctx, r, resyncing)
	}
	if s.turn.done {
		return s.wait(awayLimit, "It has not shut down.")
	}
	switch pending, err := evacuation(pool, r, status); {
	case err != nil:
		return err
	case pending != "": // a VM has failed over to it
		return s.wait(evacuationLimit, pending)
	}
	if needsEvacuation(pool, r) {
		if err := s.checkGuests(ctx, r); err != nil {
			return err
		}
	}
	release, err := s.cfg.Upgrade.Reserve(ctx, fmt.Sprintf("the %s of %s is under way", r.Work, status.By), func(survey *upgrade.Survey) error {
		if m := survey.Member(pool.Self()); m.Problem != "" {
			return failure("the daemon that is installed would not start: " + m.Problem)
		}
		return obstacle(pool, r, survey, status)
	})
	if errors.As(err, new(failure)) {
		return err
	} else if err != nil {
		return s.waitForPool(status, err.Error())
	}
	if err := s.leave(ctx, r, status.By); err != nil {
		release()
		return err
	}
	s.turn.done, s.turn.since, s.turn.release = true, time.Now(), release
	return nil
}

func (s *Service) leave(ctx context.Context, r *record, self string) error {
	ctx, cancel := context.WithTimeout(ctx, jobTimeout)
	defer cancel()
	if err := s.cfg.Upgrade.MuteAbsence(ctx, self, r.Author); err != nil {
		return err
	}
	// After that write, this member knows of every earlier cancellation.
	if err := s.checkCurrent(r); err != nil {
		return err
	}
	if err := s.announce(events.RolloutStep, r); err != nil {
		return err
	}
	if r.Work == restart {
		s.cfg.Restart()
		return nil
	}
	return s.cfg.Reboot(func() error {
		// The shutdown may end the helper before it has answered.
		_, err := s.call(ctx, rebootJob(false))
		if errors.As(err, new(jobError)) || errors.Is(err, api.ErrNoHelper) {
			return fail(err)
		}
		return nil
	})
}

// rejoin gives a host its VMs back only when it has shown that it is healthy.
func (s *Service) rejoin(ctx context.Context, pool *node.Snapshot, r *record, status *v1.StatusResponse) error {
	for _, subject := range faultsOf(status) {
		if !slices.Contains(r.Faults, subject) {
			return s.wait(healthLimit, "This has failed since its turn began: "+subject)
		}
	}
	survey, err := s.cfg.Upgrade.Survey(ctx)
	if err != nil {
		return err
	}
	if refusal := survey.Degraded(); refusal != nil {
		return s.waitForPool(status, refusal.Text)
	}
	switch {
	case !s.healthyFor(settleTime):
		return nil
	case r.Held && !s.turn.done:
		return s.resume(ctx, r, status.By)
	}
	if _, err := s.publish(ctx); err != nil {
		s.node.Log().Warn("cannot report on this machine", "error", err)
	}
	return s.finish(ctx, r, false)
}

// resume does not insist that the VMs move back. They are protected where they are.
func (s *Service) resume(ctx context.Context, r *record, self string) error {
	answer, err := s.give(ctx, r, &v1.DoRequest{MoveBack: true, Order: &v1.DoRequest_Resume{Resume: &v1.AboutMember{Member: self}}})
	if err != nil {
		return err
	}
	var inMaintenance model.NodeSet
	if err := s.node.Do(func() { inMaintenance = s.node.Members().Maintenance }); err != nil {
		return err
	}
	if inMaintenance.Has(s.node.Self()) {
		return s.wait(healthLimit, answer.Text)
	}
	s.turn.done, s.turn.since, s.turn.healthy = true, time.Now(), time.Time{}
	return nil
}

func (s *Service) finish(ctx context.Context, r *record, unchanged bool) error {
	err := s.advance(ctx, r, func(r *record) {
		if unchanged {
			r.Unchanged = append(r.Unchanged, r.member())
		}
		r.endTurn()
	})
	if err != nil || len(r.Remaining) > 1 {
		return err
	}
	return s.announce(events.RolloutComplete, r)
}
