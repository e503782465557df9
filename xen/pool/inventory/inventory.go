// Package inventory knows what this member and the others have beyond what the pool's log says: free memory and disk space, software
// releases, unusable copies, VMs that a host could not restart, and domains or devices that were added outside Holdfast. It collects that
// from the local guests and volumes, answers the requests of other members with it, and caches their replies. It decides nothing:
// placement, admission and status read it.
//
// The node's loop owns all state. Methods are for the loop, unless their comment says otherwise.
//
// The wiring calls [New] before it starts the node, runs Run in a goroutine, and gives PeerGuestEnded and ShortOfMemory to package guest.
package inventory

import (
	"context"
	"time"

	"holdfast/engine/model"
	"holdfast/xen/core/events"
	"holdfast/xen/core/health"
	"holdfast/xen/core/node"
	"holdfast/xen/core/todo"
	"holdfast/xen/disk/space"
	"holdfast/xen/hypervisor"
	"holdfast/xen/pool/cluster"
	"holdfast/xen/vm/guest"
	"holdfast/xen/vm/guestconfig"
	"holdfast/xen/vm/sharedstorage"
	"holdfast/xen/vm/volume"
)

// Config is what an Inventory needs.
type Config struct {
	Node       *node.Node
	Events     *events.Log
	Health     *health.Monitor
	Cluster    *cluster.Cluster
	Guests     *guest.Host
	Volumes    *volume.Store
	Shared     *sharedstorage.Host
	Toolstack  guestconfig.Toolstack
	Hypervisor hypervisor.Hypervisor // nil on a witness
	Screener   hypervisor.Screener   // may be nil
	Lister     hypervisor.Lister     // may be nil
	CPUMeter   hypervisor.CPUMeter   // may be nil
	Immovable  func(vm string) bool  // see daemon.Hooks; may be nil
	Root       string                // the directory that has this machine's /sys; empty: the member is simulated

}

// Inventory is what one member knows of all of them.
type Inventory struct {
	cfg  Config
	node *node.Node

	members    [model.MaxNode + 1]Member
	refreshed  time.Time         // when Refresh last asked them
	unbootable map[string]string // this host's; see checkCandidates
	homes      map[homeKey]cluster.HomeState

	checked  map[string]bool // the candidates of the last check, by name; nil before the first
	checkDue chan struct{}
	applied  uint64 // the pool's position when checkDue was last signalled

	shortOfMemory bool
	toolstack     *health.Sensor // nil without a Hypervisor

	load   *cluster.Load // this host's
	loadAt time.Time

	capacity   capacity
	specs      map[model.VMID]parsed
	balloons   bool // this host's toolstack does
	unfit      []model.VMID
	fitnessDue chan struct{}
	changed    func()

	obstacles map[*guest.VM]*obstacles // see updateMovable
	cpuSensor *health.Sensor

	unmanaged   map[model.VMID]bool // nil before the first scan
	asleep      map[model.VMID]bool
	hotplugged  map[model.VMID]bool
	hotplugScan time.Time // when the last one ended

	unprotected  [model.MaxNode + 1][]string // see Unprotected
	degraded     [model.MaxNode + 1][]string // see DegradedArrays
	keptVersions [model.MaxNode + 1]map[string]cluster.KeptVersions

	space [model.MaxNode + 1]*space.Usage // see Space

	discs map[model.NodeID][]string // see SetDiscs; another host has no entry until it has reported
}

// Member is what a member had when it last replied.
type Member struct {
	hypervisor.Machine
	Version string // of its daemon
	Daemon  cluster.Daemon

	broken, corrupt, unbootable map[string]string // as in cluster.Reply
	brokenToDo                  map[string]todo.Item
	stale                       []model.VMID
	verified                    map[string]time.Time
}

// New returns an inventory, and registers it with the node and the cluster.
func New(cfg Config) *Inventory {
	inv := &Inventory{
		cfg: cfg, node: cfg.Node, homes: map[homeKey]cluster.HomeState{}, discs: map[model.NodeID][]string{cfg.Node.Self(): nil},
		specs: map[model.VMID]parsed{}, fitnessDue: make(chan struct{}, 1), checkDue: make(chan struct{}, 1), changed: func() {},
	}
	if cfg.Hypervisor != nil {
		inv.toolstack = cfg.Health.Sensor(health.Toolstack, "a request to xenstore or xl")
	}
	cfg.Cluster.OnRequest(inv.answer)
	cfg.Node.OnNotice(inv.notice)
	cfg.Node.AfterEffects(inv.notePool)
	inv.cpuSensor = cfg.Health.Sensor(health.CPUFeatures, "the comparison of CPU features")
	cfg.Node.Soon(inv.updateMovable)
	return inv
}

// Run keeps the inventory up to date until the node ends. It is not for the loop.
func (inv *Inventory) Run() {
	go inv.watchCandidates()
	if inv.toolstack != nil {
		go inv.watchToolstack()
	}
	if inv.cfg.Volumes.Folder() != "" {
		go inv.cfg.Volumes.Space().Watch(inv.node.Context(), inv.noteSpace)
	}
	if inv.cfg.Root != "" {
		go inv.watchArrays()
	}
	if inv.cfg.Hypervisor != nil {
		go inv.watchFitness()
	}
	if inv.cfg.CPUMeter != nil {
		go inv.watchLoad()
	}
	for inv.node.Tick(node.PollInterval) {
		inv.refreshStopping(inv.node.Context())
	}
}

// Member returns what a member had when it last replied.
func (inv *Inventory) Member(id model.NodeID) Member { return inv.members[id] }

// SetDaemon records what a member has said about its daemon between two refreshes.
func (inv *Inventory) SetDaemon(id model.NodeID, version string, d cluster.Daemon) {
	inv.members[id].Version, inv.members[id].Daemon = version, d
}

const (
	// maxAge is how long Refresh is content with what it has. Asking costs each host a command of the toolstack.
	maxAge = 30 * time.Second
	// statusWait is how long an operator who asks for the status waits for other members.
	statusWait = time.Second
)

// Refresh asks the members what they have, unless that was done recently. It waits briefly; later replies are there for the next
// status. It is not for the loop.
func (inv *Inventory) Refresh(ctx context.Context) {
	due := false
	if err := inv.node.Do(func() {
		if due = time.Since(inv.refreshed) > maxAge; due {
			inv.refreshed = time.Now()
		}
	}); err != nil || !due {
		return
	}
	answered := make(chan struct{})
	go func() {
		inv.Machines(inv.node.Context(), "")
		close(answered)
	}()
	select {
	case <-answered:
	case <-time.After(statusWait):
	case <-ctx.Done():
	}
}

// Machines asks all members that are heard what they have for guests, and what they lack for the guest with a configuration, if one is
// given. Witnesses, and members that do not reply, are left out. It is not for the loop.
func (inv *Inventory) Machines(ctx context.Context, config string) map[model.NodeID]hypervisor.Machine {
	n := inv.node
	var heard model.NodeSet
	if n.Do(func() { heard, _ = n.Reach(); heard &= n.Pool().Members().All() }) != nil {
		return nil
	}
	found := map[model.NodeID]hypervisor.Machine{}
	inv.cfg.Cluster.CallAll(ctx, heard, cluster.Request{Machine: true, Guest: config}, func(id model.NodeID, r *cluster.Reply) {
		m := Member{Version: r.Version, broken: r.Broken, brokenToDo: r.BrokenToDo, corrupt: r.Corrupt, unbootable: r.Unbootable, stale: r.Stale}
		m.verified = r.Verified
		if r.Daemon != nil {
			m.Daemon = *r.Daemon
		}
		if r.Machine != nil {
			m.Machine, found[id] = *r.Machine, *r.Machine
		}
		n.Post(func() { inv.members[id] = m })
	})
	return found
}

// answer fills in the parts of a reply that are about guests and disks.
func (inv *Inventory) answer(ctx context.Context, q *cluster.Request, r *cluster.Reply) {
	if q.Grow != nil {
		r.Grow = new(string)
		if err := inv.answerGrow(q.Grow); err != nil {
			*r.Grow = err.Error()
		}
	}
	if q.Shared != nil {
		r.Shared = inv.cfg.Shared.Inspect(q.Shared.Guest, q.Shared.Paths)
	}
	if q.Home != nil {
		r.Home = inv.answerHome(q.Home)
	}
	if q.Machine && inv.cfg.Hypervisor != nil {
		inv.answerMachine(ctx, inv.guestOf(q), r)
	}
}

// answerMachine adds what this host has to a reply, and what it lacks for the guest with a configuration, if one is given.
func (inv *Inventory) answerMachine(ctx context.Context, config string, r *cluster.Reply) {
	n := inv.node
	held, exact := uint64(0), false
	if n.Do(func() { held, exact = inv.heldMiB() }) != nil {
		return
	}
	m, err := inv.cfg.Hypervisor.Machine(ctx)
	if err != nil {
		n.Log().Warn("cannot read this host's resources from the toolstack", "error", err)
		if ctx.Err() == nil { // else only the asker has run out of time
			inv.answerWithoutToolstack(ctx, err, r)
		}
		return
	}
	if room, err := inv.cfg.Volumes.Space().Room(inv.cfg.Volumes.Folder()); err == nil {
		m.DiskRoom = &room
	}
	m.DiskProperties = true
	if definition := (hypervisor.Definition{Config: config}); config != "" {
		m.GuestFeatures = inv.featuresOf(definition)
		if err := inv.prepare(ctx, definition); err != nil {
			m.Lacks = events.Reason(err)
		}
		if s := inv.cfg.Screener; s != nil {
			if err := s.Screen(definition); err != nil {
				m.Unsupported = events.Reason(err)
			}
		}
	}
	r.Machine = &m
	var candidates []candidate // after the free memory was read: a VM that has taken some by now is no candidate any more
	if n.Do(func() {
		inv.cfg.Cluster.SetRelease(m.Release)
		m.CapacityMiB, inv.balloons = inv.measureCapacity(&m, held, exact), m.Balloons
		inv.reportCopies(r)
		candidates = inv.candidates()
	}) == nil {
		r.Unbootable = inv.checkCandidates(ctx, candidates, &m)
	}
}

// answerWithoutToolstack is answerMachine on a host whose toolstack fails, and which therefore could boot nothing.
func (inv *Inventory) answerWithoutToolstack(ctx context.Context, failure error, r *cluster.Reply) {
	n := inv.node
	var candidates []candidate
	if n.Do(func() {
		inv.reportCopies(r)
		candidates = inv.candidates()
	}) != nil {
		return
	}
	for i := range candidates {
		candidates[i].obstacle = "its toolstack fails: " + events.Reason(failure)
	}
	r.Unbootable = inv.checkCandidates(ctx, candidates, &hypervisor.Machine{})
	n.Post(func() { inv.capacity.unsettled = true }) // so that it is asked again soon
}
