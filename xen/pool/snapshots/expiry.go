package snapshots

import (
	"context"
	"slices"
	"time"

	"holdfast/engine/model"
	"holdfast/xen/core/events"
	"holdfast/xen/pool/activity"
	"holdfast/xen/pool/cluster"
)

// One wrong clock must not shorten the life of a snapshot, neither when it is taken nor later. So both use the median of the members'
// clocks, and of two medians the one that keeps the snapshot for longer.

// clocks returns the times of the members that answer, in ascending order.
func (k *Keeper) clocks(ctx context.Context, members model.NodeSet) (times []time.Time) {
	k.cfg.Cluster.CallAll(ctx, members, cluster.Request{}, func(_ model.NodeID, r *cluster.Reply) { times = append(times, r.Time) })
	slices.SortFunc(times, time.Time.Compare)
	return times
}

// expiryAfter returns when a lifetime ends that begins now.
func (k *Keeper) expiryAfter(ctx context.Context, vm *vmState, lifetime time.Duration) time.Time {
	times := k.clocks(ctx, vm.heard) // this member always answers
	return times[len(times)/2].Add(lifetime)
}

// pendingLifetime returns the lifetime of a snapshot from before a revert if that has yet to begin, and otherwise 0. Only the manifest
// has it, because a member of an earlier release would drop it whenever it rewrites the catalogue.
func (p *pass) pendingLifetime(e Entry) time.Duration {
	for _, m := range p.files {
		if m.ID == e.ID && e.Expires.IsZero() {
			return time.Duration(m.LifetimeSeconds) * time.Second
		}
	}
	return 0
}

// beginLifetime gives the snapshot from before a revert its time of expiry, once that revert has ended. Every holder tries, because the
// daemon that ran the revert may be gone.
func (k *Keeper) beginLifetime(ctx context.Context, vm *vmState, e Entry, lifetime time.Duration) error {
	request := activity.Request{Command: activity.BeginLifetime, VM: vm.owner.VM}
	k.cfg.Activity.Refresh(ctx, request)
	var ended bool
	if err := k.node.Do(func() { ended = k.cfg.Activity.Ask(request).Verdict == activity.Allow }); err != nil || !ended {
		return errLater
	}
	expires := k.expiryAfter(ctx, vm, lifetime)
	return k.update(ctx, vm.owner, func(c *Catalogue) bool {
		now := c.Find(e.ID)
		if now == nil || !now.Expires.IsZero() {
			return false
		}
		now.Expires = expires
		return true
	})
}

// expire deletes a snapshot whose time is over.
func (k *Keeper) expire(ctx context.Context, vm *vmState, e Entry, pendingLifetime time.Duration) error {
	switch left := e.Expires.Sub(k.cfg.Clock()); {
	case pendingLifetime > 0:
		return k.beginLifetime(ctx, vm, e, pendingLifetime)
	case e.Expires.IsZero() || left > scanInterval:
		return nil
	case left > 0:
		return errLater
	}
	if times := k.clocks(ctx, vm.heard); len(times) < 2 || times[(len(times)-1)/2].Before(e.Expires) {
		return errLater
	}
	err := k.update(ctx, vm.owner, func(c *Catalogue) bool { return c.Delete(e.ID) })
	if err == nil {
		k.cfg.Events.Say(events.SnapshotExpired, vm.owner.Name, "", e.Name)
	}
	return err
}
