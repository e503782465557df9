package backups

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"holdfast/xen/ops/manage/runner"
	"holdfast/xen/pool/activity"
	"holdfast/xen/pool/backup"
	"holdfast/xen/pool/snapshots"
)

// TakeScheduledSnapshot takes one of a VM on this host, and gives the other home time to fetch it. It must not be called in the loop.
func (m *Commands) TakeScheduledSnapshot(ctx context.Context, vm string, progress func(percent uint32)) (snapshots.Entry, error) {
	spec := snapshotSpec{prefix: "scheduled-", author: snapshots.BySchedule, expiry: new(time.Duration(0)), progress: progress}
	var p *runner.Plan
	err := cmp.Or(runner.InLoop(m.node, func() (err error) {
		request := activity.Request{Command: activity.FollowSnapshotSchedule, VM: m.node.FindVM(vm)}
		if m.cfg.Activity.Ask(request).Verdict != activity.Allow || m.node.Members().Leaving.Has(m.node.Self()) {
			return fmt.Errorf("%w: its disks are being replaced, or its host is leaving", backup.ErrNotNow)
		}
		p, err = m.planTakeSnapshot(vm, spec)
		return err
	}))
	if err != nil {
		return snapshots.Entry{}, err
	}
	e, err := m.storeSnapshot(ctx, p, spec)
	if err == nil {
		m.cfg.Snapshots.AwaitOtherHome(ctx, p.EngineCommand.VM, e.ID, progress) // if that lacks it, the keeper says so
	}
	return e, err
}
