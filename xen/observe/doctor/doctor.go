// Package doctor checks whether the pool's hosts and networks are fit to survive a failure, and says how to fix what is not.
//
//	/sys, /proc, pings ─► facts (each member) ─┐
//	status, placement, notifications ──────────┴─► survey ─► rules ─► findings
//
// The rules are pure functions of a survey. A check that lacks its facts reports that, and never passes.
//
// The package keeps nothing between runs, changes nothing, and does nothing until it is called. Its methods are not for the loop.
// The wiring calls [New] before it starts the node.
package doctor

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"time"

	"connectrpc.com/connect"
	"golang.org/x/sync/singleflight"
	"google.golang.org/protobuf/types/known/timestamppb"

	"holdfast/engine/model"
	"holdfast/xen/api"
	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/core/node"
	"holdfast/xen/pool/cluster"
	"holdfast/xen/pool/inventory"
	"holdfast/xen/pool/placement"
	"holdfast/xen/vm/checkpoint/budget"
)

const (
	factsMethod = "doctor.facts"
	// probeTimeout bounds each step by which a member gathers its facts. The steps run at the same time. Like surveyTimeout,
	// it is multiplied by the patience of the member that asks.
	probeTimeout = 3 * time.Second
	// surveyTimeout is how long a run waits for the members.
	surveyTimeout = 5 * time.Second
	// loopTimeout is what a run may take beyond that, before the daemon counts as hung.
	loopTimeout = 20 * time.Second
)

// Config is what a Checker needs.
type Config struct {
	Node      node.Observed
	Cluster   *cluster.Cluster
	Inventory *inventory.Inventory
	Placement *placement.Controller
	Budget    *budget.Budget // the memory for checkpoints
	Status    func(context.Context) (*v1.StatusResponse, error)
	// Alerts returns the state of every member's notification channels.
	Alerts func(context.Context) (*v1.AlertStatusResponse, error)
	// Qualification returns this host's.
	Qualification func() (Qualification, error)
	// System is this machine. It is nil for a simulated member, which the machine that runs it says nothing about.
	System System
	Clock  func() time.Time
	// Patience multiplies the time limits; 0 means 1.
	Patience int

	State  string // the state directory
	Copies string // the directory for copies of disks; empty: there is none
}

// Checker runs the checks. It is safe for concurrent use.
type Checker struct {
	cfg     Config
	node    node.Observed
	ping    func(ctx context.Context, to model.NodeID, l model.Link, padding int) (time.Duration, error)
	flights singleflight.Group

	knownTSCScaling atomic.Pointer[bool]
}

// New returns a Checker, and registers it with the cluster.
func New(cfg Config) *Checker {
	c := &Checker{cfg: cfg, node: cfg.Node, ping: cfg.Cluster.Ping}
	cluster.Handle(cfg.Cluster, factsMethod, func(ctx context.Context, _ model.NodeID, _ *struct{}) (*facts, error) {
		deadline, _ := ctx.Deadline() // the caller's, whose patience may differ
		within := time.Duration(float64(probeTimeout) * time.Until(deadline).Seconds() / surveyTimeout.Seconds())
		f, err := share(ctx, &c.flights, "facts", func() (*facts, error) { return c.gather(within) })
		if err != nil {
			return nil, errors.New(reason(err)) // only its text reaches the caller
		}
		return f, nil
	})
	return c
}

// timeout is how long a run waits for the members.
func (c *Checker) timeout() time.Duration {
	return surveyTimeout * time.Duration(max(c.cfg.Patience, 1))
}

// Doctor implements that call of the service Diagnostics.
func (c *Checker) Doctor(ctx context.Context, _ *connect.Request[v1.DoctorRequest]) (*connect.Response[v1.DoctorResponse], error) {
	return api.Answer(c.Check(ctx))
}

// Check runs all checks. Concurrent calls share one run, so the result must not be changed.
func (c *Checker) Check(ctx context.Context) (*v1.DoctorResponse, error) {
	limit := c.timeout() + loopTimeout
	ctx, cancel := context.WithTimeoutCause(ctx, limit, fmt.Errorf("the daemon did not finish the checks within %v; it is overloaded or hangs", limit))
	defer cancel()
	return share(ctx, &c.flights, "check", func() (*v1.DoctorResponse, error) {
		s, err := c.survey()
		if err != nil {
			return nil, err
		}
		r := judge(s)
		r.Pool, r.By, r.AsOf = s.status.Pool, s.status.By, timestamppb.New(s.now)
		return r, nil
	})
}

// Findings runs all checks, and returns a line for each finding that needs attention. It is for the daily report.
func (c *Checker) Findings(ctx context.Context) (lines []string) {
	r, err := c.Check(ctx)
	if err != nil {
		return []string{"The checks could not be run: " + reason(err) + "."}
	}
	for _, f := range r.Findings {
		if needsAttention(f) {
			line := strings.TrimSpace(f.Text + " " + f.Remedy)
			if f.Command != "" {
				line += " Command: " + f.Command
			}
			lines = append(lines, line)
		}
	}
	return lines
}

// share returns the result of work, or of the work with the same key that is already running. A caller that gives up leaves it
// running, so a disk that hangs holds one goroutine, however often it is asked.
func share[T any](ctx context.Context, flights *singleflight.Group, key string, work func() (T, error)) (T, error) {
	select {
	case r := <-flights.DoChan(key, func() (any, error) { return work() }):
		return r.Val.(T), r.Err
	case <-ctx.Done():
		var none T
		return none, context.Cause(ctx)
	}
}
