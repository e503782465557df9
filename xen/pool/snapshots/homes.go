package snapshots

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync/atomic"
	"time"

	"holdfast/engine/model"
	"holdfast/xen/disk/snapstore"
	"holdfast/xen/disk/space"
	"holdfast/xen/pool/cluster"
	"holdfast/xen/vm/volume"
)

// Snapshots follow their VM: a home fetches those that it lacks, and a former home then gives its own up.

const (
	// methodState takes the ID of a snapshot, and returns a state.
	methodState = "snapshots.state"
	// maxFetches is for how many VMs a host fetches at once.
	maxFetches = 4
	// retryDelay comes before the second attempt, and doubles up to maxRetryDelay.
	retryDelay    = 500 * time.Millisecond
	maxRetryDelay = time.Minute
	// repairAttempts is how many attempts may fail on a damaged source before that is reported. They take about 8 s.
	repairAttempts = 4
)

// state is how much a host has of a snapshot.
type state struct {
	Kept     bool   `json:"kept,omitempty"`     // it has all of it, knows of no damage, and is not giving it up
	Unsummed bool   `json:"unsummed,omitempty"` // some blocks may lack checksums
	Percent  uint32 `json:"percent,omitempty"`
}

// fetch is this host's attempts to get one snapshot. The Keeper's mutex guards it.
type fetch struct {
	vm        model.VMID
	cancel    context.CancelFunc // nil between attempts
	failures  int
	notBefore time.Time
	percent   atomic.Uint32
}

// startFetch begins an attempt, if one is due. It waits for the resync of the copy, with which the snapshot shares most of its data.
func (k *Keeper) startFetch(ctx context.Context, vm *vmState, e Entry) error {
	k.mu.Lock()
	defer k.mu.Unlock()
	var busy []model.VMID
	for _, f := range k.fetches {
		if f.cancel != nil {
			busy = append(busy, f.vm)
		}
	}
	if !vm.config.InSync.Has(k.node.Self()) || e.Holders.Empty() || len(busy) >= maxFetches || slices.Contains(busy, vm.owner.VM) {
		return nil
	}
	f := cmp.Or(k.fetches[e.ID], &fetch{vm: vm.owner.VM})
	sources := slices.Collect(e.Sources(vm.heard).All())
	if len(sources) == 0 || time.Now().Before(f.notBefore) {
		return errLater
	}
	k.fetches[e.ID] = f
	ctx, f.cancel = context.WithCancel(ctx)
	source := sources[f.failures%len(sources)]
	// A report ends the wait of snapshot take. The first attempt may only meet a copy that is closing, and a source repairs itself.
	mayBeTransient := f.failures == 0 || e.Damaged.Has(source) && f.failures < repairAttempts
	k.running.Go(func() {
		began := time.Now()
		err := k.fetchFrom(ctx, vm, e.ID, source, f.percent.Store)
		if err != nil && ctx.Err() == nil && !mayBeTransient {
			_ = k.withdraw(ctx, vm, e, k.node.Self(), err) // the next attempt repeats it
		}
		k.endFetch(e.ID, f, time.Since(began), err)
	})
	return nil
}

func (k *Keeper) fetchFrom(ctx context.Context, vm *vmState, id string, source model.NodeID, progress func(uint32)) error {
	if k.has(id) { // an earlier attempt has ended since the files were listed
		return nil
	}
	if (vm.Find(id).Holders & vm.heard).Len() > 1 { // what is fetched gets checksums, and would then prevail over the other holder's data
		if s, err := k.askState(ctx, source, id); err != nil || s.Unsummed {
			return cmp.Or(err, errors.New("its other hosts have not agreed on its checksums"))
		}
	}
	disks, err := k.volumeOf(vm.owner.VM)
	if err != nil {
		return err
	}
	grant, err := k.cfg.Volumes.Space().Admit(space.Request{Image: vm.owner.Name})
	if err != nil {
		return err
	}
	defer grant.Release()
	return k.transfer.Fetch(ctx, disks, id, source, snapstore.Options{Progress: progress, Room: grant.Use})
}

func (k *Keeper) volumeOf(vm model.VMID) (disks *volume.Volume, err error) {
	err = k.node.Do(func() {
		if v := k.cfg.Guests.Find(vm); v != nil {
			disks = v.Volume()
		}
	})
	if err == nil && disks == nil {
		err = errChanged
	}
	return disks, err
}

func (k *Keeper) endFetch(id string, f *fetch, took time.Duration, err error) {
	k.mu.Lock()
	defer k.mu.Unlock()
	defer k.wake()
	f.cancel()
	f.cancel = nil
	if err == nil {
		delete(k.fetches, id)
		return
	}
	// Attempts that keep failing near their end must not keep the disks busy.
	delay := min(retryDelay<<min(f.failures, 16), maxRetryDelay) + time.Duration(min(f.failures, 16))*took
	f.failures++
	f.notBefore = time.Now().Add(delay)
	time.AfterFunc(delay, k.wake)
}

// cancelFetches ends the attempts for all snapshots but some.
func (k *Keeper) cancelFetches(except []string) {
	k.mu.Lock()
	defer k.mu.Unlock()
	for id, f := range k.fetches {
		switch {
		case slices.Contains(except, id):
		case f.cancel != nil:
			f.cancel()
		default:
			delete(k.fetches, id)
		}
	}
}

func (k *Keeper) askState(ctx context.Context, host model.NodeID, id string) (*state, error) {
	return cluster.Ask[string, state](ctx, k.cfg.Cluster, host, methodState, &id, 0)
}

func (k *Keeper) answerState(_ context.Context, _ model.NodeID, id *string) (*state, error) {
	k.mu.Lock()
	f, retiring := cmp.Or(k.fetches[*id], &fetch{}), k.retiring == *id
	k.mu.Unlock()
	h := k.store.Health(*id)
	return &state{Kept: !retiring && k.has(*id) && h.Intact(), Unsummed: !h.Summed || len(h.Differing) > 0, Percent: f.percent.Load()}, nil
}

func (k *Keeper) has(id string) bool {
	s, err := k.store.Open(id)
	return err == nil && s.Close() == nil
}
