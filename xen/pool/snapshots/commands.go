package snapshots

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"time"

	"holdfast/engine/model"
	"holdfast/xen/disk/snapstore"
	"holdfast/xen/disk/space"
	"holdfast/xen/pool/cluster"
	"holdfast/xen/vm/volume"
)

// patience is how long a command waits for a host that shows no progress. The host continues regardless.
const patience = 2 * time.Minute

// methodCheck takes the name of a VM, and is Check on another host.
const methodCheck = "snapshots.check"

// ErrNotListed is returned for a snapshot that was taken, and is not in the catalogue.
var ErrNotListed = errors.New("the snapshot was taken, but the pool has not listed it yet; that needs quorum")

// Request describes a snapshot to take.
type Request struct {
	snapstore.Manifest // without ID, Pool and Expires
	snapstore.Options
	Lifetime time.Duration // 0: it does not expire
	// Commit is called when the files are complete. If it fails, they are discarded.
	Commit func() error
}

// Check returns what a snapshot of a VM would cost on this host, or why it cannot be stored.
func (k *Keeper) Check(vm string) (space.Cost, error) {
	if _, err := k.store.List(); err != nil {
		return space.Cost{}, err
	}
	return k.cfg.Volumes.Space().Check(space.Request{Image: vm})
}

func (k *Keeper) answerCheck(_ context.Context, _ model.NodeID, vm *string) (*struct{}, error) {
	_, err := k.Check(*vm)
	return &struct{}{}, err
}

// CheckOtherHome is the dry run of AwaitOtherHome.
func (k *Keeper) CheckOtherHome(ctx context.Context, name string) (host model.NodeID, why string) {
	var id model.VMID
	if k.node.Do(func() { id = k.node.FindVM(name) }) != nil || id == 0 {
		return model.NoNode, ""
	}
	vm, err := k.read(id)
	if err != nil {
		return model.NoNode, ""
	}
	if host, why = vm.lacking(&Entry{Holders: model.Nodes(k.node.Self())}); why != Copying {
		return host, why
	}
	_, err = cluster.Ask[string, struct{}](ctx, k.cfg.Cluster, host, methodCheck, &name, 0)
	if errors.As(err, new(cluster.MethodError)) { // a slow answer is no refusal
		return host, reasonOf(err)
	}
	return host, ""
}

// Take stores an image as a snapshot, and closes it. It returns when the snapshot is in the catalogue.
func (k *Keeper) Take(ctx context.Context, image *volume.Image, r Request) (Entry, error) {
	r.ID, r.Pool = fmt.Sprintf("%016x", rand.Uint64()), k.cfg.Pool
	if err := k.write(ctx, image, r); err != nil {
		return Entry{}, err
	}
	began := time.Now()
	vm, err := k.await(ctx, r.Owner.VM, func(vm *vmState) bool {
		return vm.Find(r.ID) != nil || vm.Deletion(r.ID) != nil || time.Since(began) > patience
	})
	switch {
	case err == nil && vm.Deletion(r.ID) != nil:
		return Entry{}, errors.New("it was deleted, or has expired already")
	case err != nil || vm.Find(r.ID) == nil:
		return Entry{}, ErrNotListed
	}
	return *vm.Find(r.ID), nil
}

func (k *Keeper) write(ctx context.Context, image *volume.Image, r Request) error {
	defer image.Close()
	defer k.Pin(r.ID)() // the reconciler enters it when that ends
	vm, err := k.read(r.Owner.VM)
	if err != nil {
		return err
	}
	if r.Lifetime > 0 {
		r.Expires = k.expiryAfter(ctx, vm, r.Lifetime)
	}
	if err = k.transfer.Take(ctx, image, r.Manifest, r.Options); err == nil {
		err = r.Commit()
	}
	if err != nil {
		_ = k.store.Remove(r.ID) // what remains is swept later or, if it is complete, entered
	}
	return err
}

// AwaitOtherHome waits until the VM's other home has a snapshot, or cannot get it now. In that case it returns the host and the reason.
func (k *Keeper) AwaitOtherHome(ctx context.Context, id model.VMID, snapshot string, progress func(uint32)) (host model.NodeID, why string) {
	var percent uint32
	advanced := time.Now()
	_, _ = k.await(ctx, id, func(vm *vmState) bool { // after an error, the last reason stands
		if host, why = vm.lacking(vm.Find(snapshot)); why != Copying {
			return true
		}
		if s, err := k.askState(ctx, host, snapshot); err == nil && s.Percent > percent {
			percent, advanced = s.Percent, time.Now()
			progress(percent)
		}
		return time.Since(advanced) > patience
	})
	return host, why
}

// AwaitRemoval waits until the reachable hosts have removed a VM's deleted snapshots, and returns all hosts that have not.
func (k *Keeper) AwaitRemoval(ctx context.Context, id model.VMID) (pending model.NodeSet, err error) {
	began, answering := time.Now(), ^model.NodeSet(0)
	_, err = k.await(ctx, id, func(vm *vmState) bool {
		pending = 0
		for _, d := range vm.Deleted {
			pending |= d.Pending
		}
		// A member that shares no VM with a host learns late that it has failed, so it has to ask.
		asked := pending & vm.heard & answering
		answering = 0
		k.cfg.Cluster.CallAll(ctx, asked, cluster.Request{}, func(host model.NodeID, _ *cluster.Reply) { answering = answering.With(host) })
		return answering.Empty() || time.Since(began) > patience
	})
	return pending, err
}

// await returns the first state of a VM for which done is true. It checks after each change, and every second.
func (k *Keeper) await(ctx context.Context, id model.VMID, done func(*vmState) bool) (*vmState, error) {
	for {
		vm, err := k.read(id)
		if err != nil || done(vm) {
			return vm, err
		}
		select {
		case <-vm.changed:
		case <-time.After(time.Second):
		case <-ctx.Done():
			return nil, context.Cause(ctx)
		}
	}
}
