// Package upgrade restarts the daemons of a pool one at a time, so that they run the version that is installed. It also asks all
// members whether a planned disruption, such as a restart or a drill, may begin: see Coordinator.Reserve.
//
// It stores nothing but a mute in the pool's log, and never installs anything. Its state is in atomic values, so no method is for the
// node's loop.
//
// The wiring calls New before it starts the node, and runs Coordinator.Run in a goroutine.
package upgrade

import (
	"context"
	"slices"
	"sync/atomic"
	"time"

	"holdfast/xen/api"
	"holdfast/xen/core/events"
	"holdfast/xen/core/node"
	"holdfast/xen/observe/status"
	"holdfast/xen/pool/activity"
	"holdfast/xen/pool/cluster"
	"holdfast/xen/pool/inventory"
	"holdfast/xen/pool/settings"
)

// Config is what a Coordinator needs.
type Config struct {
	Node      *node.Node
	Events    *events.Log
	Cluster   *cluster.Cluster
	Inventory *inventory.Inventory
	Status    *status.Reporter
	Activity  *activity.Tracker
	// BeforeRestart is called outside the loop, as the last thing before Restart.
	BeforeRestart func()

	// These are as in daemon.Config.
	Version, Boot string
	Installed     func(context.Context) (string, error)
	Restart       func()
}

// Coordinator is one member's part in upgrades.
type Coordinator struct {
	cfg     Config
	node    *node.Node
	started time.Time

	daemon atomic.Pointer[cluster.Daemon] // as last inspected
}

// New returns a Coordinator, and registers it with the cluster.
func New(cfg Config) *Coordinator {
	c := &Coordinator{cfg: cfg, node: cfg.Node, started: time.Now()}
	c.daemon.Store(&cluster.Daemon{Installed: cfg.Version, Boot: cfg.Boot})
	cfg.Inventory.SetDaemon(cfg.Node.Self(), cfg.Version, *c.daemon.Load())
	cfg.Cluster.OnRequest(func(_ context.Context, q *cluster.Request, r *cluster.Reply) {
		if q.Machine {
			r.Daemon = c.daemon.Load()
		}
	})
	cluster.Handle(cfg.Cluster, methodState, c.state)
	cluster.Handle(cfg.Cluster, methodRestart, c.restartSelf)
	return c
}

// inspectInterval is how often a member looks for a new package, so that the status can show it without waiting for a program.
const inspectInterval = 30 * time.Second

// Run follows what is installed until the node ends.
func (c *Coordinator) Run() {
	if c.cfg.Installed == nil {
		return
	}
	for c.node.Sleep(inspectInterval) {
		ctx, cancel := context.WithTimeout(c.node.Context(), surveyTimeout)
		c.inspect(ctx)
		c.endMute(ctx)
		cancel()
	}
}

// inspect finds out what is installed.
func (c *Coordinator) inspect(ctx context.Context) cluster.Daemon {
	d := cluster.Daemon{Installed: c.cfg.Version, Boot: c.cfg.Boot}
	if c.cfg.Installed != nil {
		var err error
		if d.Installed, err = c.cfg.Installed(ctx); err != nil {
			d.Problem = err.Error()
		}
	}
	if ctx.Err() == nil { // a caller who gave up says nothing about the program
		c.daemon.Store(&d)
	}
	return d
}

const (
	muteReason = "upgrade"
	// muteTime covers the copy of large guests' memory. If the daemon does not come back, people hear of it after that time.
	muteTime = 15 * time.Minute
)

// endMute ends the mute of this member's restart as soon as the pool has recovered, so that it hides no later problem.
func (c *Coordinator) endMute(ctx context.Context) {
	var name string
	var mutes []settings.Mute
	if c.node.Do(func() { name, mutes = c.node.SelfName(), settings.Mutes(c.node, time.Now()) }) != nil {
		return
	}
	own := func(m settings.Mute) bool {
		return m.Name == name && m.Kind == settings.Planned && m.Reason == muteReason
	}
	if c.cfg.Activity.Reservation() != nil || !slices.ContainsFunc(mutes, own) {
		return
	}
	if s, err := c.cfg.Status.Status(ctx); err == nil && api.Shortfall(s) == "" {
		_ = settings.SetMute(ctx, c.node, settings.Mute{Name: name, Kind: settings.Planned}) // or the next round does it
	}
}
