package policies

import (
	"fmt"
	"slices"

	"holdfast/engine/model"
	"holdfast/xen/core/events"
	"holdfast/xen/member/setting"
	"holdfast/xen/ops/manage/runner"
	"holdfast/xen/pool/policyfile"
	"holdfast/xen/pool/snapshots"
)

func snapshotChanges(before, after *policyfile.Policies) []scheduleChange {
	return changesOf(before, after, (*policyfile.Policies).SnapshotSchedule, (*policyfile.Policies).GroupSnapshotSchedule)
}

// admitSnapshotSchedules refuses those that keep more snapshots than a VM can have, and warns of what the others will delete or not take.
// Unlike backups, snapshots may be deleted from a browser.
func (m *Commands) admitSnapshotSchedules(p *runner.Plan, changes []scheduleChange) error {
	var shortened, off []string
	for _, c := range changes {
		s := c.after
		if sum := s.Keep + s.Daily + s.Weekly + s.Monthly; sum > setting.MaxScheduledSnapshots {
			text := fmt.Sprintf("snapshot-keep and its daily, weekly and monthly numbers add up to %d for %s. Use at most %d.",
				sum, c.name, setting.MaxScheduledSnapshots)
			return runner.Refuse(model.CodeTooLarge, text, "")
		}
		vm := m.vmOf(c)
		hasSome := slices.ContainsFunc(snapshots.ReadCatalogue(m.node, vm).Snapshots, snapshots.Entry.IsScheduled)
		switch {
		case vm == 0:
		case s.To == "":
			off = append(off, c.name)
		case hasSome && (c.before.To == "" || s.KeepsLessThan(c.before)):
			shortened = append(shortened, c.name)
		}
	}
	if len(off) > 0 {
		p.Warning += " No snapshots of " + events.Some(off) + " are taken or pruned, because snapshot-every is off."
	}
	if len(shortened) > 0 {
		p.Warning += " Scheduled snapshots of " + events.Some(shortened) + " that are no longer kept are deleted once the next one is taken."
	}
	return nil
}
