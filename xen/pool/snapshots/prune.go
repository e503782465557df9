package snapshots

import (
	"context"
	"errors"
	"slices"
	"time"

	"holdfast/engine/model"
	"holdfast/xen/core/events"
	"holdfast/xen/pool/activity"
	"holdfast/xen/pool/policyfile"
)

// BySchedule is the author of scheduled snapshots, and no valid name of a user. Unlike a new field, the author survives when an earlier
// release rewrites the catalogue, or enters a snapshot from its manifest.
const BySchedule = "the schedule"

// IsScheduled reports whether a schedule has taken the snapshot, and may delete it.
func (e Entry) IsScheduled() bool { return e.Author == BySchedule }

// Prune deletes the scheduled snapshots of a VM that are no longer kept, now that it has one of the instant newest, which is in the
// pool's time zone. While a revert may need one, it leaves that to the next call.
func (k *Keeper) Prune(ctx context.Context, id model.VMID, s policyfile.Schedule, newest time.Time) error {
	request := activity.Request{Command: activity.FollowSnapshotSchedule, VM: id}
	k.cfg.Activity.Refresh(ctx, request)
	vm, err := k.read(id)
	if err != nil {
		return err
	}
	var expired []Entry
	err = k.update(ctx, vm.owner, func(c *Catalogue) bool {
		expired = c.expired(s, newest)
		for _, e := range expired {
			c.Delete(e.ID)
		}
		return len(expired) > 0 && k.cfg.Activity.Ask(request).Verdict == activity.Allow
	})
	if errors.Is(err, errChanged) {
		return nil
	}
	if err == nil {
		for _, e := range expired {
			k.cfg.Events.Say(events.SnapshotPruned, vm.owner.Name, "", e.Name)
		}
	}
	return err
}

// expired returns what Prune deletes. That is nothing unless the newest snapshot is intact somewhere. A host that lacks it keeps the last
// one that it has, so that the loss of the other host still leaves one. The last one without lost sectors stays too.
func (c Catalogue) expired(s policyfile.Schedule, newest time.Time) (expired []Entry) {
	scheduled := slices.DeleteFunc(slices.Clone(c.Snapshots), func(e Entry) bool { return !e.IsScheduled() || e.Time.After(newest) })
	if !slices.ContainsFunc(scheduled, func(e Entry) bool { return e.Time.Equal(newest) && !e.Intact().Empty() }) {
		return nil
	}
	var instants []time.Time
	for _, e := range scheduled {
		instants = append(instants, e.Time)
	}
	var haveNewer model.NodeSet
	var haveWhole bool
	for i, isExpired := range slices.Backward(s.Expired(instants, newest)) {
		e := scheduled[i]
		if isExpired && (e.Intact() &^ haveNewer).Empty() && (haveWhole || e.Lost != "") {
			expired = append(expired, e)
		}
		haveNewer, haveWhole = haveNewer|e.Intact(), haveWhole || e.Lost == ""
	}
	return expired
}
