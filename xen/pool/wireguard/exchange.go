package wireguard

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"holdfast/engine/model"
	"holdfast/xen/hypervisor"
	"holdfast/xen/pool/cluster"
)

const exchangeMethod = "wireguard.exchange"

// offer is both the argument and the result of exchangeMethod.
type offer struct {
	Key hypervisor.TunnelKey `json:"key"`
}

var (
	errNoDevice = errors.New("it runs no guests")
	// errNoAnswer stands for errors that have port numbers, which the cause of a fault must not have.
	errNoAnswer = errors.New("the other host does not answer a request for its key")
)

// exchange tells a host this one's key, and takes over that host's.
func (k *Keeper) exchange(ctx context.Context, id model.NodeID, l model.Link) error {
	own, unopened := k.open() // the previous release needs no device, so it is asked in any case
	theirs, err := cluster.AskOver[offer, offer](ctx, k.cfg.Cluster, id, l, exchangeMethod, &offer{Key: own})
	var refusal cluster.MethodError
	switch {
	case errors.Is(err, cluster.ErrUnsupported):
		return k.note(id, plain, hypervisor.TunnelKey{})
	case errors.As(err, &refusal):
		return cmp.Or(k.note(id, encrypting, hypervisor.TunnelKey{}), unopened, fmt.Errorf("the other host has no key: %w", err))
	case err != nil:
		return cmp.Or(unopened, errNoAnswer)
	}
	return cmp.Or(k.note(id, encrypting, theirs.Key), unopened)
}

// answer is the other side of exchange.
func (k *Keeper) answer(_ context.Context, from model.NodeID, theirs *offer) (*offer, error) {
	if k.cfg.Device == nil {
		return nil, errNoDevice
	}
	if err := k.refresh(); err != nil { // the caller may have joined a moment ago
		return nil, err
	}
	own, unopened := k.open()
	if err := cmp.Or(k.note(from, encrypting, theirs.Key), unopened); err != nil {
		return nil, err
	}
	return &offer{Key: own}, nil
}

// open sets the device up or repairs it, and returns its key. That is zero with an error.
func (k *Keeper) open() (hypervisor.TunnelKey, error) {
	k.mu.Lock()
	defer k.mu.Unlock()
	key, err := k.cfg.Device.Open(k.self)
	if err != nil {
		return hypervisor.TunnelKey{}, err
	}
	if key != k.key && !k.key.IsZero() { // the device was lost, so every host needs the new key
		for _, p := range k.peers {
			p.key = hypervisor.TunnelKey{}
		}
	}
	k.key, k.applied = key, nil
	return key, nil
}

// note records the outcome of an exchange.
func (k *Keeper) note(id model.NodeID, r release, key hypervisor.TunnelKey) error {
	k.mu.Lock()
	defer k.mu.Unlock()
	p := k.peers[id]
	if p == nil {
		return fmt.Errorf("member %d is not known as a host of the pool", id)
	}
	p.release, p.key = r, key
	return k.apply()
}
