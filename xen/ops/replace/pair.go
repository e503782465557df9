package replace

import (
	"context"
	"errors"
	"fmt"

	"holdfast/engine/model"
	"holdfast/xen/disk"
	"holdfast/xen/disk/snapstore"
	"holdfast/xen/disk/space"
	"holdfast/xen/pool/cluster"
	"holdfast/xen/pool/snapshots"
	"holdfast/xen/vm/volume"
)

// A revert needs no resync if both homes have the snapshot, because each can fill a stage from its own.

// methodFollowRestore has the name under which earlier releases know it.
const methodFollowRestore = "manage.follow-restore"

// followRestore is the argument of that method.
type followRestore struct {
	VM       model.VMID `json:"vm"`
	Restore  string     `json:"restore"`
	Snapshot string     `json:"snapshot"`
	Indexes  []int      `json:"indexes"`
}

// pair asks the other home to revert its own copy, once this one is written. Unless it agrees, it gets a full resync.
func (r *run) pair(ctx context.Context) {
	id, source := r.job.VM, r.job.Source
	var other model.NodeID
	_ = r.node.Do(func() { // or the daemon ends
		heard, _ := r.node.Reach()
		other = (r.node.Pool().VM(id).InSync.Without(r.node.Self()) & heard).First()
	})
	if other == model.NoNode || source.Snapshot == "" || !r.cfg.Volumes.Snapshots().Health(source.Snapshot).Intact() {
		return
	}
	argument := &followRestore{VM: id, Restore: r.stage.ID, Snapshot: source.Snapshot, Indexes: source.Indexes}
	if _, err := cluster.Ask[followRestore, struct{}](ctx, r.cfg.Cluster, other, methodFollowRestore, argument, 0); err != nil {
		r.node.Log().Info("the other copy needs a full resync after the revert", "vm", id, "reason", err)
		return
	}
	r.stage.Pair()
}

// answerFollowRestore is the other side of pair.
func (r *Runner) answerFollowRestore(ctx context.Context, _ model.NodeID, f *followRestore) (*struct{}, error) {
	if err := r.node.CatchUp(ctx); err != nil {
		return nil, err
	}
	var disks *volume.Volume
	_ = r.node.Do(func() { // or the daemon ends
		if entry := snapshots.ReadCatalogue(r.node, f.VM).Find(f.Snapshot); entry != nil && entry.Intact().Has(r.node.Self()) {
			disks = r.volume(f.VM)
		}
	})
	if disks == nil {
		return nil, errors.New("it does not have the snapshot intact")
	}
	return &struct{}{}, disks.FollowRestore(f.Restore, func(ctx context.Context, stage *volume.Stage) error {
		return r.stageSnapshot(ctx, stage, f.Snapshot, f.Indexes, nil)
	})
}

// stageSnapshot fills a stage from one of this host's snapshots. progress may be nil.
func (r *Runner) stageSnapshot(ctx context.Context, stage *volume.Stage, id string, indexes []int, progress func(uint32)) error {
	defer r.cfg.Snapshots.Pin(id)()
	store := r.cfg.Volumes.Snapshots()
	stored, err := store.Open(id)
	if err != nil {
		return err
	}
	defer stored.Close() // it was only read
	grant, err := r.cfg.Volumes.Space().Admit(space.Request{Write: store.CopyCost(&stored.Manifest)})
	if err != nil {
		return err
	}
	defer grant.Release()
	err = stage.CopySnapshot(ctx, stored, indexes, snapstore.Options{Progress: progress, Room: grant.Use})
	if errors.Is(err, disk.ErrWrong) {
		return fmt.Errorf("it is damaged (%w). Try again, which repairs it if another host has it", err)
	}
	return err
}
