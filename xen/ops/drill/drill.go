// Package drill rehearses the failure of a host: it has the host reset itself, and measures what that does to the VMs.
//
//	any member ── start ──► a member that survives ── reset ──► the host
//	                           │  ├── await ──► each host: when are these VMs served again?
//	                           ▼  └── survey ─► all members: is the pool redundant again?
//	                    the report, in the pool's log
//
// One goroutine of the surviving member owns a running drill, and takes all times from its own clock. The drill ends with that daemon.
// The package never resets a machine itself: that is Config.Reset. Methods are not for the node's loop, unless they say so.
//
// The wiring calls New before it starts the node.
package drill

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"holdfast/engine/model"
	"holdfast/xen/core/events"
	"holdfast/xen/core/node"
	"holdfast/xen/hypervisor"
	"holdfast/xen/ops/upgrade"
	"holdfast/xen/pool/cluster"
	"holdfast/xen/pool/inventory"
	"holdfast/xen/vm/guest"
)

// Config is what a Runner needs.
type Config struct {
	Node      *node.Node
	Events    *events.Log
	Cluster   *cluster.Cluster
	Guests    *guest.Host
	Upgrade   *upgrade.Coordinator
	Inventory *inventory.Inventory
	Lister    hypervisor.Lister // nil on a witness, or if the hypervisor cannot list its domains

	// Boot and Reset are as in daemon.Config.
	Boot  string
	Reset func() error
	// Delivered returns the channels over which any member has sent a notification since a time.
	Delivered func(ctx context.Context, since time.Time) []string
}

// Runner is one member's part in drills.
type Runner struct {
	cfg     Config
	node    *node.Node
	running atomic.Bool // this daemon measures a drill
	cache   reportCache
}

const (
	methodInspect = "drill.inspect"
	methodStart   = "drill.start"
	methodReset   = "drill.reset"
	methodAwait   = "drill.await"
)

// New returns a Runner, and registers it with the cluster.
func New(cfg Config) *Runner {
	r := &Runner{cfg: cfg, node: cfg.Node}
	cluster.Handle(cfg.Cluster, methodInspect, r.inspectSelf)
	cluster.Handle(cfg.Cluster, methodStart, r.startHere)
	cluster.Handle(cfg.Cluster, methodReset, r.resetSelf)
	cluster.Handle(cfg.Cluster, methodAwait, r.awaitServed)
	cfg.Cluster.OnRegister(r.abandon)
	return r
}

// Request asks for a drill.
type Request struct {
	Host   model.NodeID `json:"host"`
	Boot   string       `json:"boot"` // the one that is to end
	Author string       `json:"author"`
}

// Start begins a drill on a member that survives it, and returns shortly before the host is reset.
func (r *Runner) Start(ctx context.Context, q Request) (string, error) {
	var by upgrade.Member
	if err := r.node.Do(func() {
		by.ID = r.node.Self()
		if members := r.node.Pool().Members(); by.ID == q.Host {
			if by.ID = members.Witness; by.ID == model.NoNode {
				by.ID = members.All().Without(q.Host).First()
			}
		}
		by.Name = r.node.MemberName(by.ID)
	}); err != nil {
		return "", err
	}
	if _, err := r.Preview(ctx, q.Host); err != nil { // so that a member which is silent or too old is not asked
		return "", err
	}
	return upgrade.Delegate(ctx, r.cfg.Cluster, by, methodStart, &q)
}

func (r *Runner) startHere(ctx context.Context, _ model.NodeID, q *Request) (*upgrade.Verdict, error) {
	var host string
	if err := r.node.Do(func() { host = r.node.MemberName(q.Host) }); err != nil {
		return nil, err
	}
	var p *plan
	release, err := r.cfg.Upgrade.Reserve(ctx, "a drill of "+host+" is running", func(s *upgrade.Survey) (err error) {
		if p, err = r.plan(ctx, s, q.Host); err == nil && p.boot != q.Boot {
			return upgrade.Refuse(model.CodeChanged, "holdfast status", "%s has booted since this drill was requested.", host)
		}
		return err
	})
	if err != nil {
		return upgrade.VerdictOf("", err)
	}
	r.running.Store(true)
	end := func() { r.running.Store(false); release() }
	m := newMeasurement(r, p, q.Author)
	if err := m.announce(ctx); err != nil {
		end()
		return nil, err
	}
	go func() {
		defer end()
		m.run()
	}()
	return upgrade.VerdictOf(fmt.Sprintf("%s is reset now, and %s measures the drill.", host, p.by), nil)
}

type resetRequest struct {
	Boot string `json:"boot"`
}

// resetSelf resets this host. On a real one, it returns only if it fails.
func (r *Runner) resetSelf(_ context.Context, _ model.NodeID, q *resetRequest) (*struct{}, error) {
	switch {
	case r.cfg.Reset == nil:
		return nil, errors.New("it cannot reset itself")
	case q.Boot != r.cfg.Boot:
		return nil, errors.New("it has booted in the meantime")
	}
	return &struct{}{}, r.cfg.Reset()
}
