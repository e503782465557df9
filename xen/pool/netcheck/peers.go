package netcheck

import (
	"context"
	"errors"

	"holdfast/engine/model"
	"holdfast/xen/network/netprobe"
	"holdfast/xen/pool/cluster"
)

const methodCompare = "guest-network.compare"

// callContext bounds a call to another member. Later rounds do not wait for it.
func (c *Checker) callContext() (context.Context, context.CancelFunc) {
	return context.WithTimeout(c.cfg.Node.Context(), roundsPerDetection*c.facts.Load().Period)
}

// ask calls a method of another host's Checker. The result is nil if that host has none, because its hypervisor sends no probes.
func ask[Result, Argument any](ctx context.Context, c *Checker, id model.NodeID, l model.Link, method string, a *Argument) (*Result, error) {
	result, err := cluster.AskOver[Argument, Result](ctx, c.cfg.Cluster, id, l, method, a)
	if errors.Is(err, cluster.ErrUnsupported) {
		return nil, nil
	}
	return result, err
}

// compare exchanges views with a host. If that fails, the prober asks for it again.
func (c *Checker) compare(with model.NodeID, own *netprobe.View, delivered func()) {
	ctx, cancel := c.callContext()
	defer cancel()
	theirs, err := ask[netprobe.View](ctx, c, with, c.facts.Load().linkTo(with), methodCompare, own)
	if err != nil {
		return
	}
	if theirs == nil {
		theirs = &netprobe.View{}
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	delivered()
	c.prober.Compare(with, theirs)
	c.publish()
}

func (c *Checker) serveCompare(_ context.Context, from model.NodeID, theirs *netprobe.View) (*netprobe.View, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.probing {
		return nil, errors.New("the daemon is starting") // a view without networks would make the partner forget its verdicts
	}
	c.prober.Compare(from, theirs)
	c.publish()
	own, _ := c.prober.View(from)
	return own, nil
}

// ping uses a new connection. The heartbeats would tell too late, and after an outage only once TCP has recovered.
func (c *Checker) ping(id model.NodeID) {
	ctx, cancel := c.callContext()
	defer cancel()
	if _, err := c.cfg.Cluster.Ping(ctx, id, model.LinkManagement, 0); err != nil {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.prober.Pinged(id)
}
