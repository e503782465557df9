package wireguard

import (
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"holdfast/engine/model"
	"holdfast/xen/core/health"
	"holdfast/xen/hypervisor"
)

const (
	// probeInterval is the usual time between two checks, and retryInterval that after one of the first failures.
	probeInterval, retryInterval = 10 * time.Second, time.Second
	// maxFailures is how many checks in a row make a fault. They are counted, because time also passes while the daemon stands still.
	maxFailures = 10
	// answerTimeout is how long an exchange or a probe may take, before the machine's timeout multiplier.
	answerTimeout = 2 * time.Second
)

var errUnanswered = errors.New("full-size packets do not pass, although a replication link works")

// isProbed reports whether the tunnel to it has to work. Nothing needs one to a host at another site, so a firewall need not allow that.
func (p *peer) isProbed() bool { return p.linked && p.partner && p.release != plain }

func (p *peer) hasFailed() bool { return p.isProbed() && p.failures >= maxFailures }

func (p *peer) fault() health.Fault {
	f := health.Fault{Name: "to " + p.name, Cause: p.failure.Error()}
	if errors.Is(p.failure, errNoAnswer) { // a daemon that only votes gives none
		f.Advice = "The traffic of VMs cannot be redirected through " + p.name + ". Check its daemon, and that the link carries large packets."
	}
	return f
}

// startChecks starts those that are due, and returns the faults so far.
func (k *Keeper) startChecks() (faults []health.Fault) {
	k.mu.Lock()
	defer k.mu.Unlock()
	for _, id := range slices.Sorted(maps.Keys(k.peers)) {
		p := k.peers[id]
		if p.hasFailed() {
			faults = append(faults, p.fault())
		}
		exchange := p.exchangeDue || p.key.IsZero() && p.release != plain
		wanted := p.isProbed() || p.linked && exchange
		if wanted && !p.checking && !time.Now().Before(p.checkAt) {
			p.checking, p.exchangeDue = true, false
			go k.check(id, p, p.facts, exchange)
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
	probed := err == nil && p.isProbed()
	k.mu.Unlock()
	if probed && k.withTimeout(func(ctx context.Context) error { return k.cfg.Device.Probe(ctx, f.address) }) != nil {
		err = errUnanswered
	}

	k.mu.Lock()
	defer k.mu.Unlock()
	if err == nil {
		p.failures = 0
	} else {
		p.failures, p.failure = p.failures+1, err
	}
	p.checking, p.exchangeDue = false, p.exchangeDue || err != nil
	p.checkAt = began.Add(retryInterval)
	if probed && !p.exchangeDue || p.failures >= maxFailures {
		p.checkAt = began.Add(probeInterval)
	}
	if errors.Is(err, errUnanswered) && p.failures%maxFailures == 0 {
		k.addAnew(p)
	}
}

// addAnew makes WireGuard forget a peer's last handshake. It refuses any with an earlier time, so no session could begin after both
// hosts' clocks have been set back. mu is held.
func (k *Keeper) addAnew(p *peer) {
	if k.applied == nil { // the next round of failures comes back to it
		return
	}
	others := slices.DeleteFunc(k.applied, func(other hypervisor.TunnelPeer) bool { return other.Address == p.address })
	k.applied = nil
	_ = errors.Join(k.cfg.Device.SetPeers(others), k.apply()) // as in refresh
}

func (k *Keeper) withTimeout(do func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(k.cfg.Node.Context(), answerTimeout*time.Duration(k.cfg.Health.Patience()))
	defer cancel()
	return do(ctx)
}
