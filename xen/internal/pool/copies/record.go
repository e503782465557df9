package copies

import (
	"context"
	"encoding/json"
	"errors"

	"holdfast/engine/model"
	"holdfast/xen/hypervisor"
	"holdfast/xen/internal/core/node"
	"holdfast/xen/internal/pool/cluster"
	"holdfast/xen/internal/vm/volume"
)

// The methods that members call on each other.
const (
	methodRecord = "copy-record"
	methodRegrow = "regrow"
)

type recordReply struct {
	Record *model.CopyRecord `json:"record,omitempty"`
}

// Record returns the record of a host's copy of a VM, or nil if it has no copy. The error is cluster.ErrUnsupported if the host
// runs a release without records.
func (k *Keeper) Record(ctx context.Context, host model.NodeID, vm model.VMID) (*model.CopyRecord, error) {
	reply, err := cluster.Ask[model.VMID, recordReply](ctx, k.cfg.Cluster, host, methodRecord, &vm, 0)
	if err != nil {
		return nil, err
	}
	return reply.Record, nil
}

var errNoDisks = errors.New("it mirrors no disk of the VM")

func (k *Keeper) volumeOf(vm model.VMID) (disks *volume.Volume, err error) {
	err = k.node.Do(func() {
		if v := k.cfg.Guests.Get(vm); v != nil {
			disks = v.Volume()
		}
	})
	if err == nil && disks == nil {
		err = errNoDisks
	}
	return disks, err
}

func (k *Keeper) answerRecord(ctx context.Context, _ model.NodeID, vm *model.VMID) (*recordReply, error) {
	disks, err := k.volumeOf(*vm)
	if err != nil {
		return nil, err
	}
	record, err := disks.Record(ctx)
	return &recordReply{record}, err
}

// regrowth asks a VM's primary for the larger disks that a copy has already.
type regrowth struct {
	VM         model.VMID            `json:"vm"`
	Gen        model.Gen             `json:"generation"`
	Definition hypervisor.Definition `json:"definition"`
}

func (k *Keeper) answerRegrow(ctx context.Context, _ model.NodeID, q *regrowth) (*struct{}, error) {
	disks, err := k.volumeOf(q.VM)
	if err != nil {
		return nil, err
	}
	if q.Definition.Disks == nil {
		return nil, errNoDisks
	}
	var grown, running bool
	if err := k.node.Do(func() { grown, running = disks.Needs().Growth != nil, k.node.Runs(q.VM) }); err != nil {
		return nil, err
	}
	if running && !grown { // its guest must not lose the disk to a device that is too small
		if err := disks.PrepareGrowth(q.Definition.Disks); err != nil {
			return nil, err
		}
	}
	space, err := volume.Space(q.Definition.Disks)
	if err != nil {
		return nil, err
	}
	text, err := json.Marshal(q.Definition)
	if err != nil {
		return nil, err
	}
	return &struct{}{}, k.node.Commit(ctx, model.Order{
		Kind: model.OrderGrow, Regrow: true, VM: q.VM, Expect: q.Gen, Disk: space, Number: node.DocumentDefinition, Data: string(text),
	})
}
