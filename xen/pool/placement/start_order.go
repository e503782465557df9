package placement

import (
	"context"
	"maps"
	"slices"
	"time"

	"holdfast/engine/model"
	"holdfast/engine/pool"
	"holdfast/xen/core/events"
	"holdfast/xen/pool/cluster"
)

// The start order delays only the last step of a boot, on the host that the pool has chosen: the domain exists, and stays paused until
// its turn. No decision of the pool waits for it, and neither does a guest that resumes from a checkpoint.

const (
	// bootPoll is how often the hosts are asked about their guests while a VM waits here.
	bootPoll = 500 * time.Millisecond
	// bootPollTimeout keeps a host that has just failed from delaying the news of the others.
	bootPollTimeout = time.Second
)

// waiter is a VM on this host that waits for its turn to boot.
type waiter struct {
	ctx      context.Context
	turn     chan struct{}
	earlier  map[model.VMID]*predecessor // those that it still waits for
	limit    time.Time                   // of all waiting, whatever the hosts say
	reported bool
}

// predecessor is a VM with a lower start order, as one waiter sees it.
type predecessor struct {
	delay, timeout time.Duration
	until          time.Time
	booted         bool // until is then the end of its delay, and else of its timeout
}

// observe takes what its host says.
func (p *predecessor) observe(b cluster.Boot, now time.Time) {
	switch {
	case p.booted:
	case b.Waiting: // its time begins with its own turn. Otherwise all VMs behind one that never boots would start at once.
		p.until = now.Add(p.timeout + bootPoll + bootPollTimeout)
	case b.Age == nil:
		p.booted, p.until = true, now
	default:
		p.booted, p.until = true, now.Add(p.delay-*b.Age)
	}
}

// Turn returns a channel that is closed when a VM may boot, or nil if it need not wait. ctx ends if the boot is given up.
func (c *Controller) Turn(ctx context.Context, id model.VMID) <-chan struct{} {
	policies, now := c.Policies(), time.Now()
	command := policies.VM(c.node.DefinedName(id)).StartOrder
	if command == 0 {
		return nil
	}
	w := &waiter{ctx: ctx, turn: make(chan struct{}), earlier: map[model.VMID]*predecessor{}, limit: now}
	for _, v := range c.node.Pool().VMs() {
		if p := policies.VM(c.node.DefinedName(v.VM)); p.StartOrder != 0 && p.StartOrder < command && c.shouldRun(v.VM) {
			w.earlier[v.VM] = &predecessor{delay: p.StartDelay, timeout: p.StartTimeout, until: now.Add(p.StartTimeout)}
			w.limit = w.limit.Add(p.StartDelay + p.StartTimeout + 2*(bootPoll+bootPollTimeout))
		}
	}
	if len(w.earlier) == 0 {
		return nil
	}
	if c.waiters[id] = w; !c.polling {
		c.polling = true
		go c.pollBoots()
	}
	return w.turn
}

func (c *Controller) shouldRun(id model.VMID) bool {
	v := c.node.Pool().VM(id)
	return v.Gen != 0 && !v.Off && !c.node.Pool().Retired(pool.Part{Component: model.ComponentVM, VM: id})
}

// WaitsFor returns the names of the VMs for which a VM on this host waits.
func (c *Controller) WaitsFor(id model.VMID) (names []string) {
	if w := c.waiters[id]; w != nil {
		for other := range w.earlier {
			names = append(names, c.node.VMName(other))
		}
	}
	slices.Sort(names)
	return names
}

// pollBoots runs for as long as any VM waits. It is not for the loop.
func (c *Controller) pollBoots() {
	n := c.node
	for {
		var hosts model.NodeSet
		if n.Do(func() { hosts = c.awaitedHosts() }) != nil {
			return
		}
		boots := map[model.NodeID]map[model.VMID]cluster.Boot{}
		ctx, cancel := context.WithTimeout(n.Context(), bootPollTimeout)
		c.cfg.Cluster.CallAll(ctx, hosts, cluster.Request{Boots: true}, func(host model.NodeID, r *cluster.Reply) { boots[host] = r.Boots })
		cancel()
		more := false
		if n.Do(func() { more = c.advance(boots) }) != nil || !more || !n.Sleep(bootPoll) {
			return
		}
	}
}

func (c *Controller) awaitedHosts() (hosts model.NodeSet) {
	for _, w := range c.waiters {
		for id := range w.earlier {
			hosts = hosts.With(c.node.Pool().VM(id).Primary)
		}
	}
	heard, _ := c.node.Reach()
	return hosts & heard
}

// advance lets the VMs boot whose turn has come, and reports whether any still waits.
func (c *Controller) advance(boots map[model.NodeID]map[model.VMID]cluster.Boot) bool {
	for _, id := range slices.Sorted(maps.Keys(c.waiters)) {
		w, name := c.waiters[id], c.node.VMName(id)
		c.dropPredecessors(name, w, boots)
		switch {
		case len(w.earlier) == 0 || w.ctx.Err() != nil || !c.shouldRun(id): // package guest gives up the boot of a VM that is off
			close(w.turn)
			delete(c.waiters, id)
		case !w.reported:
			w.reported = true
			c.cfg.Events.Say(events.StartWaits, name, c.node.SelfName(), events.List(c.WaitsFor(id)))
		}
	}
	c.polling = len(c.waiters) > 0
	return c.polling
}

// dropPredecessors drops those for which a VM need not wait any longer.
func (c *Controller) dropPredecessors(name string, w *waiter, boots map[model.NodeID]map[model.VMID]cluster.Boot) {
	now, policies := time.Now(), c.Policies()
	command := policies.VM(name).StartOrder
	for _, id := range slices.Sorted(maps.Keys(w.earlier)) {
		p, other := w.earlier[id], c.node.VMName(id)
		if b, found := boots[c.node.Pool().VM(id).Primary][id]; found {
			p.observe(b, now)
		}
		switch theirs := policies.VM(other).StartOrder; {
		case !c.shouldRun(id) || theirs == 0 || theirs >= command: // an operator has ended the wait
		case now.Before(p.until) && now.Before(w.limit):
			continue
		case !p.booted:
			c.cfg.Events.Say(events.StartTimeout, name, c.node.SelfName(), other, p.timeout)
		}
		delete(w.earlier, id)
	}
}

// answerBoots is the other side of pollBoots. It is not for the loop.
func (c *Controller) answerBoots(_ context.Context, q *cluster.Request, r *cluster.Reply) {
	if !q.Boots {
		return
	}
	boots := map[model.VMID]cluster.Boot{}
	if c.node.Do(func() {
		for _, v := range c.cfg.Guests.All() {
			switch s := v.State(); {
			case c.waiters[v.ID()] != nil:
				boots[v.ID()] = cluster.Boot{Waiting: true}
			case s.Domain != nil && s.BootedAt.IsZero():
				boots[v.ID()] = cluster.Boot{}
			case s.Domain != nil:
				boots[v.ID()] = cluster.Boot{Age: new(time.Since(s.BootedAt))}
			}
		}
	}) == nil {
		r.Boots = boots
	}
}
