package snapshots

import (
	"context"
	"errors"
	"time"

	"holdfast/engine/model"
	"holdfast/engine/planted"
	"holdfast/xen/pool/cluster"
)

const (
	// methodVerified takes a verification, and returns a state. If the host has no such verification, it begins one.
	methodVerified = "snapshots.verified"
	// ageTolerance keeps a call that is slower than the previous one from causing another verification.
	ageTolerance = time.Second
)

// verification asks whether a host has read all of a snapshot recently. It has an age, because the hosts' clocks may differ.
type verification struct {
	ID     string        `json:"id"`
	MaxAge time.Duration `json:"maxAge"`
}

// retire removes a snapshot from a former home, once each present home has read every block of it since this host began to ask, and says
// that it keeps it. This host stops saying so before it asks, so that hosts whose logs differ cannot all rely on each other.
func (p *pass) retire(ctx context.Context, vm *vmState, e Entry) error {
	homes := Homes(&vm.config)
	if homes.Empty() || e.Intact()&homes != homes || p.pinned(e.ID) {
		return nil
	}
	if vm.heard&homes != homes || time.Now().Before(p.retireAfter) {
		return errLater
	}
	since, asked := p.askingSince[e.ID]
	if !asked {
		since = time.Now()
	}
	p.stillAsking[e.ID] = since
	p.setRetiring(e.ID)
	defer p.setRetiring("")
	var unproven error
	for host := range homes.All() { // all are asked, so that they read at the same time
		unproven = errors.Join(unproven, p.askVerified(ctx, host, verification{e.ID, time.Since(since) + ageTolerance}))
	}
	if unproven != nil && !planted.On(planted.DaemonBreaksBeforeMake) {
		return unproven
	}
	if err := p.withdraw(ctx, vm, e, p.node.Self(), nil); err != nil || p.pinned(e.ID) {
		return err
	}
	defer p.cfg.Volumes.Space().Changed()
	err := p.store.Remove(e.ID)
	if err != nil { // it is entered again, which would repeat all this at once
		p.retireAfter = time.Now().Add(scanInterval)
	}
	return err
}

func (k *Keeper) setRetiring(id string) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.retiring = id
}

// askVerified returns nil if a host keeps a snapshot, and has verified it.
func (k *Keeper) askVerified(ctx context.Context, host model.NodeID, v verification) error {
	s, err := cluster.Ask[verification, state](ctx, k.cfg.Cluster, host, methodVerified, &v, 0)
	if err == nil && !s.Kept {
		return errLater
	}
	return err
}

func (k *Keeper) answerVerified(ctx context.Context, from model.NodeID, v *verification) (*state, error) {
	recent := time.Since(k.store.Health(v.ID).Verified) <= v.MaxAge // first, so that the state has what that verification found
	s, err := k.answerState(ctx, from, &v.ID)
	if err != nil {
		return nil, err
	}
	if s.Kept && !recent {
		k.toVerify.Store(v.ID, true)
		signal(k.scrubDue)
	}
	s.Kept = s.Kept && recent && !s.Unsummed
	return s, nil
}
