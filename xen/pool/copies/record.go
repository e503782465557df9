package copies

import (
	"context"
	"encoding/json"
	"errors"

	"holdfast/engine/model"
	"holdfast/xen/core/node"
	"holdfast/xen/hypervisor"
	"holdfast/xen/pool/cluster"
	"holdfast/xen/vm/volume"
)

// The methods that members call on each other.
const (
	methodRecord = "copy-record"
	methodRegrow = "regrow"
)

// Contents returns what a host's copy of a VM holds.
func (k *Keeper) Contents(ctx context.Context, host model.NodeID, vm model.VMID) (volume.Contents, error) {
	reply, err := cluster.Ask[model.VMID, volume.Contents](ctx, k.cfg.Cluster, host, methodRecord, &vm, 0)
	if err != nil {
		return volume.Contents{}, err
	}
	return *reply, nil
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

func (k *Keeper) answerRecord(ctx context.Context, _ model.NodeID, vm *model.VMID) (*volume.Contents, error) {
	disks, err := k.volumeOf(*vm)
	if err != nil {
		return nil, err
	}
	return disks.Contents(ctx)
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
	return &struct{}{}, k.node.Commit(ctx, model.Command{
		Kind: model.CommandGrow, Regrow: true, VM: q.VM, Expect: q.Gen, Disk: space, Number: node.DocumentDefinition, Data: string(text),
	})
}
