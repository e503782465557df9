// Package qualify runs scenario scripts on a real pool, against probe guests of its own, and judges what their clients saw.
//
//	Steps ──► Run: begin ──► for each step: guest, level, cost ──► clients, faults, convergence, self-check ──► judge ──► end
//
// The clients run in this process, on one host. A guest starts on the other one, the partner, and is reached at its IPv6 link-local
// address, so it needs none from the operator. It serves all steps of its type, and is replaced after one that fails.
//
// Everything that is created belongs to the daemons, which delete it when this process stops renewing its lease: see the API's service
// Qualification. Scripts run in real time, and the clients keep working after "run" until the guest is redundant again.
package qualify

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"sync"
	"time"

	"connectrpc.com/connect"

	"holdfast/reports"
	"holdfast/scenarios/script"
	"holdfast/xen/api"
	v1 "holdfast/xen/api/holdfast/v1"
	rpc "holdfast/xen/api/holdfast/v1/holdfastv1connect"
)

// Config says where and how a qualification runs. Complete fills in what is zero.
type Config struct {
	Pool rpc.PoolClient
	// Partner is the other host. Steps that reset a host reset this one.
	Partner string
	// Bridge, MemoryMiB and VCPUs are the guests'.
	Bridge           string
	MemoryMiB, VCPUs uint32
	// PowerCycle cuts and restores the partner's power; nil: it resets itself.
	PowerCycle func(context.Context) error
	// Whole says that the steps are all of BuiltIn, so that the hosts count as qualified if they pass.
	Whole bool
	Seed  uint64

	// Say is told what is being done, and Done each result.
	Say  func(text string)
	Done func(reports.Scenario)
	// Dial connects to a port of the guest with a MAC address; nil: over Bridge.
	Dial func(ctx context.Context, mac string, port int) (net.Conn, error)

	self   string
	repair string // the partner's policy
}

// DefaultMemoryMiB lets the kernel of any distribution unpack itself.
const DefaultMemoryMiB = 256

const (
	renewInterval = 10 * time.Second
	// readyLimit is how long a guest may take to boot, to move, or to become redundant.
	readyLimit = 10 * time.Minute
	// hostLimit is how long a host may take to boot, and all VMs to be resynced.
	hostLimit = time.Hour
)

// Complete checks a configuration against the pool, and chooses its defaults. It changes nothing in the pool.
func (c *Config) Complete(ctx context.Context) error {
	s, err := c.status(ctx)
	if err != nil {
		return err
	}
	c.self = s.By
	for _, m := range s.Members {
		if m.Role == "host" && m.Name != c.self && c.Partner == "" {
			c.Partner = m.Name
		}
	}
	self, partner := member(s, c.self), member(s, c.Partner)
	switch {
	case self.GetRole() != "host":
		return fmt.Errorf("%s is the witness, and has no guest network; run this command on a host", c.self)
	case c.Partner == "":
		return errors.New(`the pool has only one host; add another with "holdfast invite"`)
	case partner.GetRole() != "host" || c.Partner == c.self:
		return fmt.Errorf("--with %s: name another host of the pool than this one, %s", c.Partner, c.self)
	case !s.Majority || self.State != v1.Member_WELL || partner.State != v1.Member_WELL:
		return fmt.Errorf(`%s and %s must both be in service, and the pool must have quorum; see "holdfast status"`, c.self, c.Partner)
	}
	if s.PowerDown != nil || s.LastDrill.GetState() == v1.Drill_RUNNING {
		return errors.New(`a drill or a power-down is in progress; see "holdfast status"`)
	}
	c.repair = s.Policies.GetHosts()[c.Partner].GetValues()["repair"]
	for _, vm := range s.Vms {
		if vm.CopiedPercent != nil && vm.State != v1.VM_REDUNDANT {
			return fmt.Errorf("%s is being resynced, which a qualification would slow down; try again when it is redundant", vm.Name)
		}
		for _, nic := range vm.Nics {
			c.Bridge = cmp.Or(c.Bridge, nic.Bridge)
		}
	}
	c.Bridge, c.MemoryMiB = cmp.Or(c.Bridge, "xenbr0"), cmp.Or(c.MemoryMiB, DefaultMemoryMiB)
	c.VCPUs = cmp.Or(c.VCPUs, min(2, max(1, min(self.Cpus, partner.Cpus))))
	if c.Dial == nil {
		c.Dial, err = overBridge(c.Bridge)
	}
	return err
}

// session is a qualification that has begun.
type session struct {
	*Config
	service rpc.QualificationClient
	lease   *v1.QualificationRun
	report  *reports.Run
	guest   *guest            // nil: the next step creates one
	missing map[string]string // why there is no guest of a type
	// flushed is the last block that the partner has reported as durable. Each reset continues from it, because a block that is
	// written again with the same content cannot be missed.
	flushed uint64
	// outcomes are those of the built-in steps, by whether they reset a host.
	outcomes map[bool][]reports.Outcome
}

// Run runs steps with a configuration that is complete, and adds their results to a report. It fails if ctx ends, or if the pool refuses
// the run or its first guest. In any case it has the hosts remove what it made; leftover says why they could not do that yet.
func Run(ctx context.Context, c *Config, steps []Step, report *reports.Run) (leftover, err error) {
	s := &session{
		Config: c, service: api.ServiceClient(c.Pool, rpc.NewQualificationClient), report: report, missing: map[string]string{},
		outcomes: map[bool][]reports.Outcome{},
		lease:    &v1.QualificationRun{Id: strings.ToLower(rand.Text()), Partner: c.Partner},
	}
	renewing, stopRenewing := context.WithCancel(ctx)
	var renewer sync.WaitGroup
	renewer.Go(func() { s.renew(renewing) })
	err = s.begin(ctx)
	began := err == nil
	for i := 0; i < len(steps) && err == nil; i++ {
		err = s.take(ctx, steps[i])
	}
	for _, step := range steps[len(report.Scenarios)+len(report.Skipped):] {
		report.Skipped = append(report.Skipped, reports.Skipped{Name: step.Name(), Group: step.Type, Reason: "the run ended early"})
	}
	stopRenewing()
	renewer.Wait()
	report.Totals = reports.Summarize(report.Scenarios)
	if leftover = s.end(context.WithoutCancel(ctx), err == nil); !began && ctx.Err() == nil {
		leftover = nil // it would only repeat the refusal
	}
	return leftover, cmp.Or(ctx.Err(), err)
}

func (s *session) renew(ctx context.Context) {
	for sleep(ctx, renewInterval) {
		limited, cancel := context.WithTimeout(ctx, 2*renewInterval)
		_, _ = s.service.Renew(limited, connect.NewRequest(s.lease)) // a host that is being reset does not answer
		cancel()
	}
}

func (s *session) begin(ctx context.Context) error {
	s.Say(fmt.Sprintf("building the probe guest on %s and %s", s.self, s.Partner))
	answer, err := s.service.Begin(ctx, connect.NewRequest(s.lease))
	if err != nil {
		return plain(err)
	}
	s.report.Backend = fmt.Sprintf("hosts %s and %s", s.self, s.Partner)
	s.report.Qualification = &reports.Qualification{}
	for _, h := range answer.Msg.Hosts {
		described := reports.Machine{Name: h.Name}
		for _, fact := range h.Facts {
			described.Facts = append(described.Facts, reports.Fact{Name: fact.Name, Value: fact.Value})
		}
		if s.report.Qualification.Hosts = append(s.report.Qualification.Hosts, described); !h.RunsHvm {
			s.missing[hvm] = h.Name + " has no QEMU for HVM guests"
		}
	}
	return nil
}

// take runs a step. It returns an error only if the whole run has to end.
func (s *session) take(ctx context.Context, step Step) error {
	began := time.Now()
	result, err := s.attempt(ctx, step)
	switch skip, skipped := errors.AsType[skipError](err); {
	case ctx.Err() != nil:
		return ctx.Err()
	case skipped:
		s.Say(fmt.Sprintf("%s is skipped: %s", step.Name(), skip))
		s.report.Skipped = append(s.report.Skipped, reports.Skipped{Name: step.Name(), Group: step.Type, Reason: string(skip)})
		return nil
	case connect.CodeOf(err) == connect.CodeFailedPrecondition && len(s.report.Scenarios) == 0:
		return plain(err)
	case err != nil:
		result = &reports.Scenario{Outcome: reports.Crash, Failures: []reports.Failure{{Rule: "setup", Text: plain(err).Error()}}}
	}
	result.Name, result.Group, result.Purpose, result.Level = step.Name(), step.Type, step.Script.Purpose, step.level()
	result.Script, result.Hash, result.Seed = step.Text, script.Hash(step.Script), s.Seed
	result.WallNS, result.Again = int64(time.Since(began)), step.again(s.Partner)
	if result.Outcome != reports.Pass {
		s.guest = nil
	}
	if step.Path == "" {
		s.outcomes[step.Resets()] = append(s.outcomes[step.Resets()], result.Outcome)
	}
	s.report.Scenarios = append(s.report.Scenarios, *result)
	s.Done(*result)
	return nil
}

// skipError is why a step cannot run on these hosts.
type skipError string

func (e skipError) Error() string { return string(e) }

func (s *session) attempt(ctx context.Context, step Step) (*reports.Scenario, error) {
	if why := s.missing[step.Type]; why != "" {
		return nil, skipError(why)
	}
	if step.Resets() && slices.ContainsFunc(s.report.Scenarios, func(r reports.Scenario) bool { return r.Outcome != reports.Pass }) {
		return nil, skipError("an earlier step has failed, so a reset could harm other VMs")
	}
	if !s.guestFits(ctx, step) {
		if err := s.createGuest(ctx, step); err != nil {
			s.missing[step.Type] = "its guest did not start in an earlier step"
			return nil, err
		}
		if step.Measure {
			if err := s.measure(ctx, "none", ""); err != nil {
				return nil, err
			}
		}
	}
	if err := s.prepare(ctx, step); err != nil {
		return nil, err
	}
	s.Say("running " + step.Name())
	return s.play(ctx, step)
}

// guestFits reports whether the present guest can serve a step. During a long reset, the pool may have moved its copy to a third host.
func (s *session) guestFits(ctx context.Context, step Step) bool {
	if s.guest == nil || s.guest.kind != step.Type {
		return false
	}
	status, _ := s.status(ctx) // without it, the creation fails too
	vm := vmOf(status, s.guest.name)
	return vm != nil && (vm.Level == "none" || vm.OtherCopy == s.other(vm.RunsOn))
}

// result returns what the hosts are to record of some built-in steps. A failure counts even in a run that is not complete.
func (s *session) result(outcomes []reports.Outcome, complete bool) v1.EndRequest_Result {
	switch {
	case slices.Contains(outcomes, reports.Safety) || slices.Contains(outcomes, reports.Liveness):
		return v1.EndRequest_FAILED
	case complete && s.Whole && reports.Worst(outcomes...) == reports.Pass:
		return v1.EndRequest_PASSED
	}
	return v1.EndRequest_RESULT_UNSPECIFIED
}

func (s *session) end(ctx context.Context, complete bool) error {
	s.Say("deleting the probe guest")
	request := &v1.EndRequest{
		Run: s.lease, Result: s.result(s.outcomes[false], complete), Skipped: uint32(len(s.report.Skipped)),
		Resets: s.result(s.outcomes[true], complete), PowerCut: s.PowerCycle != nil,
	}
	ctx, cancel := context.WithTimeout(ctx, readyLimit)
	defer cancel()
	_, err := s.service.End(ctx, connect.NewRequest(request))
	return plain(err)
}
