// Package netcheck is the sensor of the guests' networks. It runs the rounds of package netprobe, carries its views to the other hosts,
// and passes its findings on.
//
//	loop ──Refresh──► rounds ◄──views──► other hosts
//	                    ├──► health.Monitor
//	                    └──► guestnet.Uplink ──► the engine, which redirects
//
// A round shares the daemon's tick. While probes arrive it needs neither the loop nor another member.
package netcheck

import (
	"crypto/rand"
	"slices"
	"sync/atomic"
	"time"

	"holdfast/engine/model"
	"holdfast/xen/base/iolock"
	"holdfast/xen/core/health"
	"holdfast/xen/core/node"
	"holdfast/xen/hypervisor"
	"holdfast/xen/network/netprobe"
	"holdfast/xen/pool/cluster"
	"holdfast/xen/vm/guestnet"
)

// Config is what a Checker needs.
type Config struct {
	Node     *node.Node
	Cluster  *cluster.Cluster
	Health   *health.Monitor
	Uplink   *guestnet.Uplink
	Host     netprobe.Host
	Patience int // the machine's timeout multiplier

	// Local returns a definition with this host's names for its bridges. It is called in the loop.
	Local func(hypervisor.Definition) hypervisor.Definition
}

// Checker probes the networks of one host.
type Checker struct {
	cfg    Config
	sensor *health.Sensor
	facts  atomic.Pointer[facts]

	refreshPosted bool // it belongs to the loop
	poolChanged   chan struct{}

	outage   outage      // it belongs to the caller of WithCarrier and WithoutCarrier
	troubled atomic.Bool // as of the last round

	mu       iolock.Mutex
	wire     netprobe.Wire
	prober   *netprobe.Prober
	probing  bool          // the first round is over, so the prober knows its networks
	bypass   model.NodeSet // as the Uplink was told
	followed *facts        // as the wire and the prober know them
}

// New returns a Checker, and connects it to the Uplink. It must be called before the node starts.
func New(cfg Config) *Checker {
	var key netprobe.Key
	rand.Read(key[:])
	c := &Checker{cfg: cfg, wire: cfg.Host.OpenWire(), poolChanged: make(chan struct{}, 1), followed: &facts{}}
	c.sensor = cfg.Health.VMSensor(health.GuestNetwork, "a round of probes")
	c.prober = netprobe.New(cfg.Node.Self(), key, c.wire)
	c.facts.Store(&facts{})
	cfg.Uplink.Probes = c
	cfg.Node.OnStateChange(c.notePool)
	cluster.Handle(cfg.Cluster, methodCompare, c.serveCompare)
	cluster.Handle(cfg.Cluster, methodCarrier, c.serveCarrier)
	return c
}

// Run probes until the node ends. It is not for the loop.
func (c *Checker) Run() {
	n := c.cfg.Node
	for running := n.Do(c.Refresh) == nil; running; running = c.awaitRound() {
		c.round()
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.wire.Close()
}

// awaitRound follows the pool until the next round is due. It returns false if the node ends first.
func (c *Checker) awaitRound() bool {
	n, period := c.cfg.Node, c.facts.Load().Period
	due := time.After(period - n.Uptime()%period)
	for {
		select {
		case <-due:
			return true
		case <-n.Context().Done():
			return false
		case <-c.poolChanged:
			c.follow()
		}
	}
}

func (c *Checker) follow() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.prober.Follow(c.configureWire())
	c.publish()
}

// configureWire gives the wire the newest facts, and returns those for the prober. The mutex is held.
func (c *Checker) configureWire() netprobe.Pool {
	f := c.facts.Load()
	same := func(a, b netprobe.Guest) bool { return a.VM == b.VM && a.Definition.Config == b.Definition.Config }
	if f.management != c.followed.management || !slices.EqualFunc(f.guests, c.followed.guests, same) {
		c.wire.Configure(f.guests, f.management)
	}
	c.followed = f
	return f.Pool
}

func (c *Checker) round() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.probing = true
	plan := c.prober.Round(c.configureWire())
	c.troubled.Store(c.prober.Troubled())
	for id := range plan.Compare.All() {
		view, delivered := c.prober.View(id)
		go c.compare(id, view, delivered)
	}
	for id := range plan.Ping.All() {
		go c.ping(id)
	}
	c.publish()
}

// publish passes the prober's results on. The mutex is held.
func (c *Checker) publish() {
	var faults []health.Fault
	if f := c.facts.Load(); !f.carrierLost { // which the Uplink reports, for all VMs
		for _, finding := range c.prober.Findings() {
			faults = append(faults, describe(finding, func(id model.NodeID) string { return f.names[id] }))
		}
	}
	covered, unjudged := health.Coverage{}, c.prober.Unjudged()
	for vm, subject := range c.followed.subjects {
		if !unjudged[vm] {
			covered[vm] = subject
		}
	}
	c.sensor.ReportOn(covered, faults...)
	var bypass model.NodeSet
	if c.prober.Bypass() {
		bypass = c.bypass | c.prober.BetterPartners() // a route stays until the whole fault is over
	}
	if bypass != c.bypass {
		c.bypass = bypass
		c.cfg.Node.Post(func() { c.cfg.Uplink.SetCutOff(bypass) })
	}
}
