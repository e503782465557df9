package power

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"holdfast/engine/model"
	"holdfast/engine/pool"
	"holdfast/xen/core/events"
	"holdfast/xen/hypervisor"
	"holdfast/xen/vm/guest"
)

// The battery does not wait, so every wait on the way down has a limit.
const (
	// aloneAfter is how long a host waits for quorum before it shuts its guests down without the log.
	aloneAfter = 15 * time.Second
	// grace is how long a host waits beyond the guests' own time: for a guest that cannot be destroyed, and at the end for the
	// last writes to reach the other copies.
	grace = 30 * time.Second
	// lastHostWait is how long the last host waits for the others to shut down.
	lastHostWait = 2 * time.Minute
	// leaveTime lets the other members hear that this host goes on purpose, so that they count no fault against it.
	leaveTime = 2 * time.Second
	// stayAfter is how long after its attempt to power off a host that still runs concludes that the power has not failed.
	stayAfter = 10 * time.Minute
	// maxCommands is how many VMs a host has the log switch off at once.
	maxCommands = 16
)

// due is what a host has to do about the VMs now.
type due struct {
	stop    []model.VMID        // to switch off in the log
	ask     []hypervisor.Domain // to ask directly
	ended   bool                // no guest is waited for any longer
	settled bool                // and their homes have closed the disks
	waits   bool                // this host goes last, and another one still runs
}

// stepDown takes this host's next step in the phase down.
func (c *Controller) stepDown(ctx context.Context, r *record) error {
	n, w := c.node, &c.work
	s, err := c.survey(ctx)
	if err != nil {
		return err
	}
	var quorum, orphaned bool
	if err := n.Do(func() { quorum, orphaned = n.Decides(), r.hosts(n.Members().Hosts).Empty() }); err != nil {
		return err
	}
	if quorum {
		w.hadQuorumAt = time.Now()
	}
	switch {
	case orphaned || s.hasBooted(r):
		return c.update(ctx, r, func(r *record) { r.Phase = up })
	case !w.offAt.IsZero() && time.Since(w.offAt) >= stayAfter:
		c.stay()
		return c.update(ctx, r, func(r *record) { r.Phase, r.Boots = up, nil })
	case !w.offAt.IsZero():
		return nil
	case !w.confirmed && c.begun.Load() != r.Time.UnixNano():
		// A daemon that has just started, or was cut off, may read a power-down that was cancelled long ago.
		if err := c.update(ctx, r, func(r *record) { r.Confirmations++ }); err != nil {
			return err
		}
		w.confirmed = true
	}
	if alone := time.Since(w.hadQuorumAt) >= aloneAfter; alone != w.alone {
		w.alone, w.endedAt = alone, time.Time{}
		clear(w.stages)
		if alone {
			c.say(events.PowerDownAlone)
		}
	}
	var d due
	if err := n.Do(func() { d = c.due(r, s) }); err != nil {
		return err
	}
	for _, domain := range d.ask { // at each step, because a guest that is booting forgets it
		err = errors.Join(err, domain.PowerOff())
	}
	if quorum {
		err = errors.Join(err, c.stop(ctx, r, d.stop))
	}
	if !d.ended {
		w.endedAt = time.Time{}
		return err
	}
	if w.endedAt.IsZero() { // the survey is older than that, and does not know of the last writes
		w.endedAt = time.Now()
	} else if _, goes := r.Boots[n.Self()]; goes && (d.settled && s.quiet() || time.Since(w.endedAt) >= grace) {
		w.readyAt = cmp.Or(w.readyAt, time.Now())
		itsTurn := !d.waits || time.Since(w.readyAt) >= lastHostWait
		if itsTurn && !c.cycle.rebooting() { // a host that is rebooting powers off when it is back
			c.powerOff(ctx, r)
		}
	}
	return err
}

// othersRun reports whether another host that is to power off still sends heartbeats. It does so until late in its shutdown, after
// the guests outside the pool have ended. It is for the loop.
func (c *Controller) othersRun(r *record) bool {
	for _, other := range c.node.Others() {
		if _, goes := r.Boots[other.ID]; goes && other.Up != 0 {
			return true
		}
	}
	return false
}

// hasBooted reports whether a host that was to power off has booted since, other than by an order of the pool. It has power, then.
func (s *survey) hasBooted(r *record) bool {
	for id, boot := range r.Boots {
		if now := s.reports[id]; now != nil && now.Boot != boot {
			return true
		}
	}
	return false
}

// quiet reports whether no host needs another one any more.
func (s *survey) quiet() bool {
	if len(s.errors) > 0 {
		return false
	}
	return !slices.ContainsFunc(slices.Collect(maps.Values(s.reports)), func(r *report) bool { return r.Copying })
}

// due goes through the stages of the start order from the last one, as far as their guests have ended or have had their time. A host
// stops its own VMs, and those whose host does not take part. It is for the loop, while Run waits.
func (c *Controller) due(r *record, s *survey) (d due) {
	n, w := c.node, &c.work
	stages := map[uint32][]pool.Config{}
	d.settled = true
	d.waits = r.Last == n.Self() && c.othersRun(r)
	for _, v := range n.VMs() {
		d.settled = d.settled && c.cfg.Inventory.Unsettled(&v).Empty()
		if c.running(&v) && (!w.alone || v.Primary == n.Self()) {
			stages[c.rank(v.VM)] = append(stages[c.rank(v.VM)], v)
		}
	}
	for _, rank := range slices.Backward(slices.Sorted(maps.Keys(stages))) {
		var limit time.Duration
		for _, v := range stages[rank] {
			switch own := c.cfg.Guests.Find(v.VM); {
			case w.alone && (own == nil || own.State().Domain == nil):
				continue
			case w.alone:
				d.ask = append(d.ask, own.State().Domain)
			case !v.Off && (v.Primary == n.Self() || s.reports[v.Primary] == nil):
				d.stop = append(d.stop, v.VM)
			}
			limit = max(limit, c.shutdownTime(r, v.VM)+grace)
		}
		if w.stages[rank].IsZero() {
			w.stages[rank] = time.Now()
		}
		if time.Since(w.stages[rank]) < limit {
			return d
		}
	}
	d.ended = true
	return d
}

// running reports whether a VM is on, or its guest may still exist on a host that is heard. It is for the loop.
func (c *Controller) running(v *pool.Config) bool {
	return !v.Off || c.cfg.Inventory.Unsettled(v).Has(v.Primary) && !c.cfg.Inventory.PeerGuestEnded(v)
}

// stop switches VMs off.
func (c *Controller) stop(ctx context.Context, r *record, vms []model.VMID) error {
	if slices.ContainsFunc(vms, func(vm model.VMID) bool { return !slices.Contains(r.VMs, vm) }) { // it was started after Begin
		if err := c.update(ctx, r, func(r *record) {
			for _, vm := range vms {
				if !c.node.Pool().VM(vm).Off {
					r.add(vm)
				}
			}
		}); err != nil {
			return err
		}
	}
	group, groupCtx := errgroup.WithContext(ctx) // after a failure, such as the loss of quorum, the others must not wait in turn
	group.SetLimit(maxCommands)
	for _, vm := range vms {
		group.Go(func() error {
			if groupCtx.Err() != nil {
				return nil
			}
			return c.stopOne(ctx, r, vm)
		})
	}
	return group.Wait()
}

func (c *Controller) stopOne(ctx context.Context, r *record, vm model.VMID) error {
	n := c.node
	var commands []model.Command
	if err := n.Do(func() {
		if now := c.record(); now.Phase != down || n.Pool().VM(vm).Off {
			return
		}
		allowed := guest.ShutdownTime{Seconds: new(uint32(c.shutdownTime(r, vm) / time.Second)), Gen: n.Pool().VM(vm).Gen}
		commands = []model.Command{n.Write(guest.ShutdownTimeKey(vm), allowed), {Kind: model.CommandStop, VM: vm}}
	}); err != nil || commands == nil {
		return err
	}
	for _, command := range commands {
		if err := n.Commit(ctx, command); err != nil {
			return err
		}
	}
	// The log may have decided the order after the end of the power-down, which then found the VM on.
	var late bool
	if err := n.Do(func() { late = c.record().Phase != down }); err != nil || !late {
		return err
	}
	if err := c.cfg.Inventory.AwaitSettled(ctx, vm); err != nil { // a start would power the guest off
		return err
	}
	return n.Commit(ctx, model.Command{Kind: model.CommandStart, VM: vm})
}

// powerOff powers this host off, unless the power-down is cancelled at the last moment.
func (c *Controller) powerOff(ctx context.Context, r *record) {
	n := c.node
	c.leave(true)
	ctx, cancel := context.WithTimeout(ctx, grace)
	defer cancel()
	if err := c.cfg.Guests.DropTwins(ctx, true); err != nil {
		n.Log().Warn("powering off with domains left", "error", err)
	}
	var now record
	if !n.Sleep(leaveTime) || n.Do(func() { now = c.record() }) != nil || !now.is(r) {
		return
	}
	c.work.offAt = time.Now()
	c.say(events.PoweringOff)
	if err := c.cfg.PowerOff(); err != nil {
		c.stay()
		c.say(events.PowerOffFailed, events.Reason(err))
		return
	}
	c.goingUntil = c.work.offAt.Add(stayAfter)
}

// stay takes back that this host goes.
func (c *Controller) stay() {
	if c.leaving.Load() {
		c.leave(false)
	}
}

func (c *Controller) leave(leaving bool) {
	c.leaving.Store(leaving)
	c.node.Post(func() { c.cfg.Guests.SetDeparting(leaving) })
}

// say adds an event about this host.
func (c *Controller) say(kind *events.Kind, args ...any) {
	c.node.Post(func() { c.cfg.Events.Say(kind, "", c.node.SelfName(), args...) })
}
