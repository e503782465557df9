// Package power shuts the whole pool down, as for a UPS whose battery runs low, and brings it back when its hosts have booted.
//
//	          Begin                 a host has booted again, or Cancel          all VMs are on
//	(none) ──────────► down ───────────────────────────────────────────► up ─────────────────► (none)
//	                    │ VMs are switched off in reverse start order     │ after all hosts are back,
//	                    ▼ and each host then powers itself off            ▼ VMs are switched on
//
// The phase is a document in the pool's log, with the VMs to start again and the power cycles that are to end. There is no coordinator
// that could be lost: each host reads the document and takes its own next step. A VM is in the document before it is switched off, so
// it comes back wherever the power-down is interrupted. Hosts go only when no VM is on, so nothing migrates or fails over.
//
// The package never powers a machine off itself: that is Config.PowerOff. Methods are not for the node's loop, unless they say so.
//
// The wiring calls New before it starts the node, and runs Controller.Run in a goroutine.
package power

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"holdfast/engine/model"
	"holdfast/xen/core/events"
	"holdfast/xen/core/node"
	"holdfast/xen/pool/activity"
	"holdfast/xen/pool/cluster"
	"holdfast/xen/pool/inventory"
	"holdfast/xen/pool/placement"
	"holdfast/xen/vm/guest"
)

// Config is what a Controller needs.
type Config struct {
	Node      *node.Node
	Events    *events.Log
	Cluster   *cluster.Cluster
	Guests    *guest.Host
	Inventory *inventory.Inventory
	Placement *placement.Controller
	Activity  *activity.Tracker

	// These are as in daemon.Config.
	Boot, State string
	PowerOff    func() error
}

// Controller is one member's part in a power-down.
type Controller struct {
	cfg   Config
	node  *node.Node
	cycle *powerCycle

	leaving atomic.Bool  // this host is powering off
	begun   atomic.Int64 // the time of the last record that Begin has stored, in Unix nanoseconds

	// These belong to Run.
	work       work
	goingUntil time.Time // the machine is shutting down, whatever becomes of the power-down
}

// work is what this daemon remembers of one phase of a power-down. All its waits begin again if the daemon restarts.
type work struct {
	id    time.Time
	phase phase
	since time.Time

	confirmed   bool // the log has accepted a write of this daemon in this phase
	hadQuorumAt time.Time
	alone       bool                 // it has had no quorum for aloneAfter
	stages      map[uint32]time.Time // when the turn of each came, by rank
	endedAt     time.Time            // when the last guest had ended
	readyAt     time.Time            // since when only other hosts keep this one from powering off
	offAt       time.Time            // when it tried to power the host off
}

const (
	methodReport = "power.report"
	// interval is the time between a host's steps.
	interval = time.Second
	// reportTimeout keeps a host that has just failed from holding up the others.
	reportTimeout = 2 * time.Second
)

// New returns a Controller, and registers it with the cluster.
func New(cfg Config) *Controller {
	c := &Controller{cfg: cfg, node: cfg.Node}
	var err error
	if c.cycle, err = openCycle(cfg.State, cfg.Boot); err != nil {
		cfg.Node.Log().Warn("cannot tell whether the pool has rebooted this host", "error", err)
	}
	cluster.Handle(cfg.Cluster, methodReport, c.answerReport)
	return c
}

// Run takes this host's steps until the node ends.
func (c *Controller) Run() {
	for n := c.node; n.Tick(interval); {
		if time.Now().Before(c.goingUntil) {
			continue
		}
		var r record
		var host bool
		if n.Do(func() { r, host = c.record(), n.Members().Hosts.Has(n.Self()) }) != nil {
			return
		}
		if now := time.Now(); !r.Time.Equal(c.work.id) || r.Phase != c.work.phase {
			c.stay()
			c.work = work{id: r.Time, phase: r.Phase, since: now, hadQuorumAt: now, stages: map[uint32]time.Time{}}
		}
		var err error
		switch {
		case !host:
		case r.Phase == down:
			err = c.stepDown(n.Context(), &r)
		case r.Phase == up:
			err = c.stepUp(n.Context(), &r)
		}
		expected := errors.Is(err, errSuperseded) || errors.Is(err, errShuttingDown)
		if err != nil && !expected && n.Context().Err() == nil {
			n.Log().Warn("a step of the power-down has failed, and is repeated", "error", err)
		}
	}
}

// report is what only a host itself knows.
type report struct {
	Boot        string `json:"boot"` // the first one of its power cycle
	CanPowerOff bool   `json:"canPowerOff,omitempty"`
	// Copying says that it still sends the last writes of a VM to another copy.
	Copying bool `json:"copying,omitempty"`
}

func (c *Controller) answerReport(context.Context, model.NodeID, *struct{}) (*report, error) {
	n, r := c.node, &report{Boot: c.cycle.id, CanPowerOff: c.cfg.PowerOff != nil}
	return r, n.Do(func() {
		heard, _ := n.Reach()
		for _, v := range n.VMs() {
			if v.Primary != n.Self() {
				continue
			}
			second := v.Level != model.LevelNone && heard.Has(v.Homes.Other(v.Primary)) && n.Resyncs(v.VM)
			r.Copying = r.Copying || second || heard.Has(v.Recovery) && !n.RecoveryCurrent(v.VM)
		}
	})
}

// survey has the answers of the hosts that are heard, including this member if it is one.
type survey struct {
	reports map[model.NodeID]*report
	errors  map[model.NodeID]error
}

func (c *Controller) survey(ctx context.Context) (*survey, error) {
	var hosts model.NodeSet
	if err := c.node.Do(func() { hosts, _ = c.node.Reach(); hosts &= c.node.Members().Hosts }); err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, reportTimeout)
	defer cancel()
	s := &survey{map[model.NodeID]*report{}, map[model.NodeID]error{}}
	var mu sync.Mutex
	var calls sync.WaitGroup
	for id := range hosts.All() {
		calls.Go(func() {
			r, err := cluster.Ask[struct{}, report](ctx, c.cfg.Cluster, id, methodReport, &struct{}{}, 0)
			mu.Lock()
			defer mu.Unlock()
			if err != nil {
				s.errors[id] = err
			} else {
				s.reports[id] = r
			}
		})
	}
	calls.Wait()
	return s, nil
}
