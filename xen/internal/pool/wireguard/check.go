package wireguard

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"holdfast/engine/model"
	"holdfast/xen/internal/core/health"
)

const (
	// probeInterval is the time between two probes that are answered, and retryInterval that after a check has failed.
	probeInterval, retryInterval = 10 * time.Second, time.Second
	// answerTimeout is how long an exchange or a probe may take, before the machine's timeout multiplier.
	answerTimeout = 2 * time.Second
)

var errUnanswered = errors.New("full-size packets do not pass, although a replication link works")

// startChecks starts those that are due, and returns the faults so far. Only partners are probed, because nothing needs a tunnel to a
// host at another site, and a firewall need not allow it.
func (k *Keeper) startChecks() (faults []health.Fault) {
	k.mu.Lock()
	defer k.mu.Unlock()
	now := time.Now()
	for _, id := range slices.Sorted(maps.Keys(k.peers)) {
		p := k.peers[id]
		probed := p.linked && p.partner && !p.plain
		if !probed {
			p.goodAt = now
		}
		if now.Sub(p.goodAt) > k.cfg.Health.MaxAge(health.Tunnel) {
			faults = append(faults, health.Fault{Name: "to " + p.name, Cause: cmp.Or(p.failure, errUnanswered.Error())})
		}
		lacksKey := p.key.IsZero() && !p.plain
		if (probed || p.linked && lacksKey) && !p.checking && !now.Before(p.checkAt) {
			p.checking = true
			go k.check(id, p, p.facts, lacksKey || p.failure != "")
		}
	}
	return faults
}

// check exchanges keys with a peer if that is called for, and probes it if it is a partner.
func (k *Keeper) check(id model.NodeID, p *peer, f facts, exchange bool) {
	began := time.Now()
	var err error
	if exchange {
		err = k.withTimeout(func(ctx context.Context) error { return k.exchange(ctx, id, f.way.Link) })
	}
	k.mu.Lock()
	probed := err == nil && f.partner && !p.plain
	k.mu.Unlock()
	if probed && k.withTimeout(func(ctx context.Context) error { return k.cfg.Device.Probe(ctx, f.address) }) != nil {
		err = errUnanswered
	}

	k.mu.Lock()
	defer k.mu.Unlock()
	p.checking, p.failure, p.checkAt = false, "", time.Time{}
	switch {
	case err != nil:
		p.failure, p.checkAt = err.Error(), began.Add(retryInterval)
	case probed:
		p.goodAt, p.checkAt = time.Now(), began.Add(probeInterval)
	}
}

func (k *Keeper) withTimeout(do func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(k.cfg.Node.Context(), answerTimeout*time.Duration(k.cfg.Health.Patience()))
	defer cancel()
	return do(ctx)
}
