package snapshots

import (
	"context"
	"errors"
	"time"

	"holdfast/engine/model"
	"holdfast/xen/core/events"
	"holdfast/xen/disk/snapstore"
)

const (
	// repairIdleFactor is how many times longer than a failed repair the pause after it is. Each read of a bad sector can take seconds.
	repairIdleFactor = 50
	maxRepairPause   = 90 * time.Second
)

// scrub reads and repairs this host's snapshots, one at a time, until the node ends.
func (k *Keeper) scrub() {
	interval := scanInterval
	if period := k.scrubPeriod(); period > 0 {
		interval = min(interval, period/2)
	}
	repairAfter := map[string]time.Time{}
	for ctx := k.node.Context(); ctx.Err() == nil; {
		k.mu.Lock()
		held := k.held
		k.mu.Unlock()
		next := map[string]time.Time{}
		for _, id := range held {
			next[id] = k.tend(ctx, id, repairAfter[id])
		}
		repairAfter = next

		var again <-chan time.Time
		if len(held) > 0 {
			again = time.After(interval - k.node.Uptime()%interval)
		}
		select {
		case <-k.scrubDue:
		case <-again:
		case <-ctx.Done():
		}
	}
}

// scrubPeriod is that of the VMs' copies. 0 means that there is no scrub.
func (k *Keeper) scrubPeriod() time.Duration { return k.node.Settings().Mirror.Compare }

// tend does what is due for one snapshot. It tries no repair before a time, and returns that time for the next call.
func (k *Keeper) tend(ctx context.Context, id string, repairAfter time.Time) time.Time {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	resumed := time.Now()
	yield := func(uint32) {
		if !k.holds(id) { // its space is free only once its files are closed
			cancel()
		}
		k.node.Sleep(min(time.Since(resumed), time.Second)) // guests get half of the disk's time
		resumed = time.Now()
	}
	err := k.withChecker(ctx, id, yield, func(c *snapstore.Checker) (err error) {
		if _, wanted := k.toVerify.Load(id); wanted {
			defer k.toVerify.Delete(id)
			return c.Verify(ctx)
		}
		if began := time.Now(); !began.Before(repairAfter) {
			err = c.Repair(ctx)
			if !k.store.Health(id).Intact() {
				repairAfter = time.Now().Add(min(repairIdleFactor*time.Since(began), maxRepairPause))
			}
		}
		err = errors.Join(err, c.CompleteSums(ctx))
		if period := k.scrubPeriod(); period > 0 {
			err = errors.Join(err, c.Scrub(ctx, time.Now(), period))
		}
		return err
	})
	if err != nil {
		k.node.Log().Debug("the scrub of a snapshot is not complete", "snapshot", id, "reason", err)
	}
	return repairAfter
}

// Verify reads all of a snapshot on this host, and repairs it from the others. It wraps snapstore.ErrDamaged if that is not possible.
func (k *Keeper) Verify(ctx context.Context, id string, progress func(uint32)) error {
	defer k.Pin(id)()
	return k.withChecker(ctx, id, progress, func(c *snapstore.Checker) error { return c.Verify(ctx) })
}

// withChecker connects a snapshot with its other holders, and reports the repairs that use makes.
func (k *Keeper) withChecker(ctx context.Context, id string, progress func(uint32), use func(*snapstore.Checker) error) error {
	stored, err := k.store.Open(id)
	if err != nil {
		return err
	}
	defer stored.Close() // it was only read
	vm, err := k.read(stored.Owner.VM)
	if err != nil {
		return err
	}
	e := vm.Find(id)
	if e == nil {
		return errChanged
	}
	c := &snapstore.Checker{Snapshot: stored, Progress: progress}
	if disks, err := k.volumeOf(vm.owner.VM); err == nil {
		c.Find = disks.BlockFinder(ctx, vm.heard)
	}
	holders := e.Holders
	if host, why := vm.lacking(e); why == Copying { // it is about to have the checksums of its own copy
		holders = holders.With(host)
	}
	for host := range holders.Without(k.node.Self()).All() {
		other := k.transfer.Holder(ctx, host, id, vm.heard.Has(host))
		defer other.Close()
		c.Others = append(c.Others, other)
	}
	err = use(c)
	if c.Repaired > 0 {
		if !e.Damaged.Has(k.node.Self()) { // or else publishHealth has counted it
			k.cfg.Metrics.Notice(model.NoticeDamaged, vm.owner.Name, vm.host, "")
		}
		k.cfg.Metrics.Notice(model.NoticeRepaired, vm.owner.Name, vm.host, "")
		k.cfg.Events.Say(events.SnapshotRepaired, vm.owner.Name, vm.host, e.Name, c.Repaired)
	}
	return err
}

// publishHealth brings the catalogue in line with what this host knows about the blocks of a snapshot.
func (k *Keeper) publishHealth(ctx context.Context, vm *vmState, e Entry) error {
	self, h := k.node.Self(), k.store.Health(e.ID)
	published := e.Fault(self)
	setHealth(&e, self, h)
	fault := e.Fault(self)
	if fault == published {
		return nil
	}
	err := k.update(ctx, vm.owner, func(c *Catalogue) bool {
		now := c.Find(e.ID)
		if now != nil {
			setHealth(now, self, h)
		}
		return now != nil
	})
	switch {
	case err != nil:
	case fault == "":
		k.cfg.Events.Say(events.SnapshotStored, vm.owner.Name, vm.host, e.Name)
	default:
		k.cfg.Metrics.Notice(model.NoticeDamaged, vm.owner.Name, vm.host, "")
		k.cfg.Events.Say(events.SnapshotDamaged, vm.owner.Name, vm.host, e.Name, fault)
	}
	return err
}

func setHealth(e *Entry, host model.NodeID, h snapstore.Health) {
	e.Damaged, e.Differing = e.Damaged.Without(host), e.Differing.Without(host)
	if len(h.Damaged) > 0 {
		e.Damaged = e.Damaged.With(host)
	} else if len(h.Differing) > 0 {
		e.Differing = e.Differing.With(host)
	}
}
