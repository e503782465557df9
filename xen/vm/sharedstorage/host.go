package sharedstorage

import (
	"fmt"
	"slices"
	"time"

	"holdfast/engine/lease"
	"holdfast/engine/model"
	"holdfast/engine/pool"
	"holdfast/xen/core/events"
	"holdfast/xen/core/metrics"
	"holdfast/xen/core/node"
	"holdfast/xen/core/todo"
	"holdfast/xen/hypervisor"
)

// Lease returns the times of the lease on Xen. They are no setting, because safety depends on both homes of a VM having the same:
// a release that changes them needs a new protocol version. The timeout outlasts an election and a restart of the daemon, and package
// lease explains the margin.
func Lease() lease.Config {
	c := lease.Default()
	c.Timeout, c.Margin = 30*time.Second, 5500*time.Millisecond
	c.Every = c.Timeout / 4
	return c
}

// Config is what a Host needs.
type Config struct {
	Node       *node.Node
	Events     *events.Log
	Metrics    *metrics.Set
	Hypervisor hypervisor.Hypervisor // nil on a witness
	// Without the hypervisor's Watchdog and Storage no such VM runs here.
	Watchdog hypervisor.Watchdog
	Storage  hypervisor.SharedStorage
	// State is the folder for what must survive a reset, and Boot tells one boot of the machine from another.
	State, Boot string
	// Sockets is the folder in which emulated disks are served.
	Sockets string
}

// Host has the watchdog of this host.
type Host struct {
	cfg      Config
	node     *node.Node
	storage  hypervisor.SharedStorage // nil: there is none
	watchdog watchdog
	marker   marker

	// joining are the running guests whose VM the pool may be about to create. The engine has no lease for them yet.
	joining map[string]bool
	// unleased means that the timers run only for such guests, so the engine will not stop them.
	unleased bool
	// inherited are those of them that an earlier daemon was taking in.
	inherited []string
	// beforeRound means that the timers were started for a guest that the pool has by now, and that the engine has begun no round since.
	// If the other home claims the VM first, there will be none.
	beforeRound bool
	joins       int // counts the calls of Join

	failure string // of the last operation on the watchdog
	problem string // why this member is unfit for the pool's shared VMs
}

// New takes over the timers of an earlier daemon, and registers for the node's effects. It is not for the loop.
func New(cfg Config) *Host {
	h := &Host{cfg: cfg, node: cfg.Node, joining: map[string]bool{}}
	cfg.Node.Handle(h.perform, model.EffectWatchdogNext, model.EffectWatchdogKeep, model.EffectWatchdogOff)
	device, storage := cfg.Watchdog, cfg.Storage
	if device == nil || storage == nil {
		return h
	}
	h.watchdog.device, h.storage = device, storage
	h.report(h.watchdog.takeOver())
	h.openMarker()
	return h
}

// Recover finds the guests that an earlier daemon may have been taking in. It comes before the node starts, and may block.
func (h *Host) Recover() (err error) {
	if h.storage != nil {
		h.inherited, err = h.storage.Writers()
	}
	for _, guest := range h.inherited { // most of them turn out to be VMs of the pool
		h.joining[guest], h.unleased = true, true
	}
	return err
}

func (h *Host) perform(e *model.Effect) {
	h.dropJoined()
	switch {
	case e.Kind == model.EffectWatchdogNext:
		h.unleased, h.beforeRound = false, false
		h.report(h.watchdog.next(time.Duration(e.Count) * time.Millisecond))
	case e.Kind == model.EffectWatchdogKeep:
		h.unleased, h.beforeRound = false, false
		h.report(h.watchdog.keep())
	case len(h.joining) > 0:
		h.unleased = true
	default:
		h.report(h.watchdog.stop())
	}
}

// report logs a failure of the watchdog, once. It needs no other reaction: a timer that runs resets the host, and without one no guest boots.
func (h *Host) report(err error) {
	if err != nil && err.Error() != h.failure {
		h.failure = err.Error()
		h.node.Log().Error("cannot operate the watchdog", "error", err)
	}
}

// Join starts the watchdog for a running guest, before the pool is asked to create its VM. From that decision on the other home can
// claim the VM, even if this host never hears of it. Abandon must follow if the pool refuses.
func (h *Host) Join(guest string) error {
	if h.joining[guest] {
		return fmt.Errorf("the outcome of an earlier attempt to protect %s is not known yet. Try again in a moment", guest)
	}
	h.joins++
	var err error
	if h.joining[guest] = true; !h.watchdog.running() {
		h.unleased, err = true, h.watchdog.next(h.node.Settings().Lease.Timeout)
	}
	if err == nil && !h.watchdog.armed() { // or each round of the engine would restart the only timer
		err = h.watchdog.keep()
	}
	if err != nil {
		h.Abandon(guest)
	}
	return err
}

// Abandon undoes Join.
func (h *Host) Abandon(guest string) {
	if delete(h.joining, guest); len(h.joining) == 0 && h.unleased {
		h.unleased = false
		h.report(h.watchdog.stop())
	}
}

// dropJoined leaves the guests that the pool has by now to the engine's lease.
func (h *Host) dropJoined() {
	for guest := range h.joining {
		if c := h.node.Pool().VM(h.node.FindVM(guest)); c.Shared && c.Homes.Has(h.node.Self()) {
			h.joined(guest)
		}
	}
}

func (h *Host) joined(guest string) {
	delete(h.joining, guest)
	h.unleased, h.beforeRound = false, h.beforeRound || h.unleased
}

// stopUnused stops timers that the engine has not taken over, once no guest can write any more. It is not for the loop.
func (h *Host) stopUnused() {
	unused := func() bool { return h.beforeRound && len(h.joining) == 0 }
	var due bool
	var joins int
	if h.node.Do(func() { due, joins = unused(), h.joins }) != nil || !due {
		return
	}
	if guests, err := h.storage.Writers(); err != nil || len(guests) > 0 {
		return
	}
	_ = h.node.Do(func() { // if the node has ended, Close decides
		if unused() && h.joins == joins { // a new writer relies on the timers only after a round or Join
			err := h.watchdog.stop()
			h.beforeRound = err != nil
			h.report(err)
		}
	})
}

// Run keeps the watchdog's reservation, its metric and its marker up to date until the node ends. It is not for the loop.
func (h *Host) Run() {
	if len(h.inherited) > 0 {
		go h.resolveInherited()
	}
	for running := false; h.node.Tick(node.PollInterval) && h.node.Do(func() { running = h.poll() }) == nil; {
		if running {
			h.stopUnused()
		}
		if err := h.marker.set(running); err != nil {
			h.node.Log().Debug("cannot record the state of the watchdog", "error", err)
		}
	}
}

// poll reports whether a timer runs.
func (h *Host) poll() bool {
	h.dropJoined()
	used, home := false, false
	for _, c := range h.node.Pool().VMs() {
		used, home = used || c.Shared, home || c.Shared && c.Homes.Has(h.node.Self())
	}
	var err error
	switch {
	case home:
		err = h.check()
	case used:
		err = h.checkPatience()
	}
	if !home && len(h.joining) == 0 {
		h.report(h.watchdog.release())
	}
	h.noteProblem(err)
	h.cfg.Metrics.Watchdog(home, h.watchdog.running())
	return h.watchdog.running()
}

func (h *Host) noteProblem(err error) {
	problem := ""
	if err != nil {
		problem = fmt.Sprintf("%s is unfit for VMs on shared storage: %v.", h.node.SelfName(), err)
	}
	if problem != "" && problem != h.problem {
		h.cfg.Events.Say(events.WatchdogUnusable, "", h.node.SelfName(), problem)
	}
	h.problem = problem
}

// resolveInherited finds out what became of the guests that an earlier daemon was taking in when it ended. Its proposal may still be
// committed, but not after one of this daemon.
func (h *Host) resolveInherited() {
	n := h.node
	var open []string
	refresh := func() {
		h.dropJoined()
		open = slices.DeleteFunc(slices.Clone(h.inherited), func(guest string) bool { return !h.joining[guest] })
	}
	barrier := func() (model.Command, error) {
		return n.Write(model.DocumentKey{Node: n.Self(), Number: node.DocumentBarrier}, struct{}{}), nil
	}
	for passed := false; !passed; passed = n.Rewrite(n.Context(), barrier) == nil {
		if !n.Sleep(node.PollInterval) || n.Do(refresh) != nil || len(open) == 0 {
			return
		}
	}
	if n.Do(refresh) != nil {
		return
	}
	for _, guest := range open {
		err := h.storage.UntrackWriter(guest)
		n.Post(func() {
			h.report(err)
			h.Abandon(guest)
		})
	}
}

// ToDo returns what a person has to know about this member now.
func (h *Host) ToDo() (items []todo.Item) {
	self := h.node.SelfName()
	guarded := func(c pool.Config) bool { return c.Shared && h.node.Runs(c.VM) }
	if !h.node.Decides() && slices.ContainsFunc(h.node.Pool().VMs(), guarded) {
		text := fmt.Sprintf("%s runs a VM on shared storage, so its watchdog resets it within %v of losing quorum. Restore its links.",
			self, h.node.Settings().Lease.Timeout)
		items = append(items, todo.WatchdogReset.Item("", self, text))
	}
	if h.problem != "" {
		items = append(items, todo.WatchdogUnusable.Item("", self, h.problem))
	}
	return items
}

// Close stops the watchdog if no guest can write to shared storage. Otherwise the timers run on, and the next daemon takes them over.
// The loop must have ended, and the guests' workers too.
func (h *Host) Close() {
	if !h.watchdog.running() {
		h.marker.close(false)
		return
	}
	guests, err := h.storage.Writers()
	if err == nil && len(guests) == 0 {
		h.report(h.watchdog.stop())
	} else {
		h.node.Log().Warn("the watchdog will reset this host unless the daemon is started again, because guests use shared storage",
			"guests", guests, "within", h.node.Settings().Lease.Timeout)
	}
	h.marker.close(h.watchdog.running())
}
