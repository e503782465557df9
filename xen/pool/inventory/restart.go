package inventory

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"holdfast/engine/model"
	"holdfast/engine/pool"
	"holdfast/xen/core/events"
	"holdfast/xen/hypervisor"
	"holdfast/xen/pool/cluster"
)

// candidate is a VM that this host has to restart, or start, if another host fails. Nothing of it runs here until then, so only a check shows
// whether the host could.
type candidate struct {
	definition hypervisor.Definition
	host       model.NodeID // its other home, if it has one
	obstacle   string       // why this host could not boot it, if that is known without a check
	off        bool         // its memory is judged by lacksMemory
}

// candidates returns them all. A VM that has a domain here needs no check.
func (inv *Inventory) candidates() (all []candidate) {
	self, demand := inv.node.Self(), inv.memoryDemand()
	for _, c := range inv.node.Pool().VMs() {
		if !c.Off && c.Primary == self || !c.Homes.Has(self) || c.Level == model.LevelNone {
			continue
		}
		if v := inv.cfg.Guests.Get(c.VM); v != nil && !v.State().Running && !v.State().Paused {
			all = append(all, candidate{inv.withLocalBridges(c.VM, v.Definition()), c.Partner(self), cmp.Or(v.SharedFailure(), inv.lacksMemory(&c, &demand)), c.Off})
		}
	}
	return all
}

// memoryDemand is how many MiB the running VMs need on this host.
type memoryDemand struct {
	now      uint64                    // its guests and twins
	failOver [model.MaxNode + 1]uint64 // in addition, if that host fails
}

func (inv *Inventory) memoryDemand() (d memoryDemand) {
	self := inv.node.Self()
	for _, c := range inv.node.Pool().VMs() {
		switch {
		case c.Off || !c.Homes.Has(self):
		case c.Primary == self || c.Level == model.LevelFT:
			d.now += uint64(inv.MemoryOf(c.VM))
		case c.Level != model.LevelNone:
			d.failOver[c.Primary] += uint64(inv.MemoryOf(c.VM))
		}
	}
	return d
}

// lacksMemory says that a VM that is off could not be started here after its other host has failed, or returns "". It judges by the
// capacity, because the memory of a guest that has just ended is not free yet.
func (inv *Inventory) lacksMemory(c *pool.Config, demand *memoryDemand) string {
	capacity := uint64(inv.Capacity())
	if !c.Off || inv.balloons || capacity == 0 {
		return ""
	}
	needed := uint64(inv.MemoryOf(c.VM))
	taken := demand.now + demand.failOver[c.Partner(inv.node.Self())]
	if taken+needed <= capacity {
		return ""
	}
	text := fmt.Sprintf("it has %d MiB of memory for the pool's VMs, and the VM needs %d MiB", capacity, needed)
	if taken > 0 {
		text += fmt.Sprintf(" beside the %d MiB of those that run or would fail over there", taken)
	}
	return text
}

// inspectInterval returns how often a host inspects itself, in case its files, networks or free memory have changed. That costs a
// command of the toolstack, so it is frequent only if redundancy depends on it.
func inspectInterval(candidates []candidate) time.Duration {
	if len(candidates) > 0 {
		return 30 * time.Second
	}
	return 10 * time.Minute
}

// watchCandidates inspects this host periodically, and whenever its candidates change. The toolstack is slow, so nobody waits for that.
func (inv *Inventory) watchCandidates() {
	n := inv.node
	var checked, now []candidate
	var inspected time.Time
	unbootable, due := false, false
	for n.Do(func() {
		// Every log entry ends the wait below, and the capacity stays unsettled for as long as the toolstack fails.
		due = inv.Unchecked() || inv.capacity.unsettled && time.Since(inspected) >= cluster.CheckInterval
		now, unbootable = inv.candidates(), inv.anyUnbootable()
	}) == nil {
		if unbootable {
			inv.Refresh(n.Context()) // so that the metrics show a repair even if nobody asks for the status
		}
		if inv.cfg.Hypervisor != nil && (due || time.Since(inspected) >= inspectInterval(now) || !slices.Equal(now, checked)) {
			inv.answerMachine(n.Context(), "", &cluster.Reply{})
			checked, inspected = now, time.Now()
		}
		select {
		case <-inv.checkDue:
		case <-time.After(cluster.CheckInterval):
		case <-n.Context().Done():
		}
	}
}

// notePool has the candidates looked at as soon as the pool has changed.
func (inv *Inventory) notePool() {
	if applied := inv.node.Pool().Applied(); applied != inv.applied {
		inv.applied = applied
		inv.node.Soon(inv.updateMovable)
		select {
		case inv.checkDue <- struct{}{}:
		default:
		}
	}
}

// Unchecked reports whether this host has yet to find out if it could restart a running VM, or has checked nothing since its daemon started.
func (inv *Inventory) Unchecked() bool {
	isNew := func(c candidate) bool { return !c.off && !inv.checked[c.definition.Name] }
	return inv.cfg.Hypervisor != nil && (inv.checked == nil || slices.ContainsFunc(inv.candidates(), isNew))
}

// prepare gets this host ready to boot a guest, which also shortens a failover, or returns why it could not boot it.
func (inv *Inventory) prepare(ctx context.Context, definition hypervisor.Definition) error {
	if definition.Disks != nil {
		if err := inv.cfg.Volumes.Prepare(); err != nil {
			return err
		}
	}
	return inv.cfg.Hypervisor.Prepare(ctx, definition)
}

// checkCandidates returns why this host could not restart some of its candidates now, by name. Each new case is an event. It is not for the loop.
func (inv *Inventory) checkCandidates(ctx context.Context, candidates []candidate, m *hypervisor.Machine) map[string]string {
	found, needed := map[string]string{}, map[model.NodeID]uint64{} // one host fails at a time
	for _, c := range candidates {
		spec, err := inv.cfg.Toolstack.Parse(c.definition)
		if err == nil {
			err = inv.prepare(ctx, c.definition)
			if !c.off {
				needed[c.host] += spec.MemoryNeeded()
			}
		}
		if c.obstacle != "" {
			err = errors.New(c.obstacle)
		}
		if err == nil && !c.off && needed[c.host] > m.Free && !m.Balloons {
			err = fmt.Errorf("%d MiB of memory are free, and the VMs that would fail over need %d MiB", m.Free>>20, needed[c.host]>>20)
		}
		if err != nil {
			found[c.definition.Name] = events.Reason(err)
		}
	}
	n := inv.node
	_ = n.Do(func() { // or the daemon ends
		self := n.SelfName()
		inv.shortOfMemory = slices.ContainsFunc(candidates, func(c candidate) bool { return !c.off && found[c.definition.Name] != "" })
		inv.checked = map[string]bool{}
		for _, c := range candidates {
			inv.checked[c.definition.Name] = true
			switch vm := c.definition.Name; {
			case found[vm] == "" || inv.unbootable[vm] != "":
			case c.off:
				inv.cfg.Events.Say(events.UnbootableOff, vm, self, found[vm])
			default:
				inv.cfg.Events.Say(events.Unbootable, vm, self, n.MemberName(c.host), found[vm])
			}
		}
		inv.unbootable = found
	})
	return found
}

// ShortOfMemory reports whether this host could not restart one of the running VMs that it is the second home of. Memory is the usual reason.
func (inv *Inventory) ShortOfMemory() bool { return inv.shortOfMemory }

// anyUnbootable reports whether any host could not boot one of its candidates, according to its last reply.
func (inv *Inventory) anyUnbootable() bool {
	for id := range inv.node.Members().Hosts.All() { // the last reply of a host that has left is never corrected
		if len(inv.members[id].unbootable) > 0 {
			return true
		}
	}
	return len(inv.unbootable) > 0
}

// Unbootable returns why a host could not restart a VM, according to its last reply, or "". Both are given by name.
func (inv *Inventory) Unbootable(host, vm string) string {
	id, reported := inv.node.FindMember(host), inv.unbootable
	if id != inv.node.Self() {
		reported = inv.members[id].unbootable
	}
	return cmp.Or(reported[vm], inv.lacksDisc(id, vm))
}
