package copies

import (
	"context"
	"errors"
	"fmt"

	"holdfast/engine/model"
	"holdfast/xen/pool/cluster"
	"holdfast/xen/vm/volume"
)

const methodBlocks = "copy-blocks"

// FetchBlocks implements volume.Config.FetchBlocks.
func (k *Keeper) FetchBlocks(ctx context.Context, host model.NodeID, q *volume.BlockRequest) (*volume.BlockReply, error) {
	reply, err := cluster.Ask[volume.BlockRequest, volume.BlockReply](ctx, k.cfg.Cluster, host, methodBlocks, q, 0)
	if err != nil && host != k.node.Self() && !errors.As(err, new(cluster.MethodError)) {
		return nil, fmt.Errorf("%w: %w", volume.ErrNoAnswer, err)
	}
	return reply, err
}

func (k *Keeper) answerBlocks(ctx context.Context, _ model.NodeID, q *volume.BlockRequest) (*volume.BlockReply, error) {
	var disks *volume.Volume
	if err := k.node.Do(func() {
		if v := k.cfg.Guests.Find(q.VM); v != nil { // every member is asked, also one that has nothing of the VM
			disks = v.Volume()
		}
	}); err != nil {
		return nil, err
	}
	if disks == nil {
		return nil, errNoDisks
	}
	return disks.SupplyBlocks(ctx, q)
}
