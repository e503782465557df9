package guest

import (
	"context"
	"fmt"
	"sync"

	"holdfast/engine/model"
	"holdfast/engine/pool"
	"holdfast/xen/core/events"
	"holdfast/xen/core/node"
)

// A host that shuts down must have no twins. Xen's service xendomains tries to save every domain, and waits five minutes for one that
// is paused.
//
//	SetDeparting ──► the write intent is trimmed ──► each primary detaches this host in the log ──► its twin is destroyed
//
// In this order, no member ever counts on a twin that is gone (R12).

// SetDeparting tells the other members that this host is about to shut down, or that it stays after all. They treat it as lost at
// once, without counting a fault, so it should run no guest.
func (h *Host) SetDeparting(departing bool) {
	n := h.cfg.Node
	if h.departing = departing; !departing {
		n.Later(model.Event{Kind: model.EventLeaving})
		return
	}
	h.trims++
	go func() {
		h.TrimVolumes()
		n.Post(func() {
			if h.trims--; h.departing {
				n.Step(&model.Event{Kind: model.EventLeaving, Flags: model.FlagOn})
			}
		})
	}()
}

// TrimVolumes prepares all copies on this host for its absence: see volume.Volume.TrimBeforeParting. It is not for the loop.
func (h *Host) TrimVolumes() {
	var trims sync.WaitGroup
	_ = h.cfg.Node.Do(func() { // or the daemon ends
		for _, v := range h.All() {
			if v.volume != nil {
				trims.Go(v.volume.TrimBeforeParting)
			}
		}
	})
	trims.Wait()
}

// DropTwins destroys each twin as soon as the pool no longer counts on it, or with force at once. It returns when their domains are
// gone and a departure is announced, or names those that are left when ctx ends. It is not for the loop.
func (h *Host) DropTwins(ctx context.Context, force bool) error {
	n := h.cfg.Node
	for {
		var left []string
		var announced bool
		err := n.Do(func() { left, announced = h.dropTwins(force), h.trims == 0 })
		if err != nil || len(left) == 0 && (announced || ctx.Err() != nil) {
			return err
		}
		if ctx.Err() != nil || !n.Sleep(node.PollInterval) {
			return fmt.Errorf("these VMs still have a domain on this host, for which its shutdown may wait: %s", events.Some(left))
		}
	}
}

// dropTwins begins to destroy twins, and returns the names of the VMs that may still have a domain here.
func (h *Host) dropTwins(force bool) (left []string) {
	for _, v := range h.All() {
		c := v.env.Config()
		// The worker may be creating the twin, and a toolstack that is interrupted can leave a domain without a name.
		if v.worker.Idle() && (force || !v.mayTakeOver(&c)) {
			v.dropPaused()
		}
		if v.instance != nil || v.paused() || !v.worker.Idle() {
			left = append(left, v.env.Name)
		}
	}
	return left
}

// mayTakeOver reports whether the pool counts on this host to continue the VM.
func (v *VM) mayTakeOver(c *pool.Config) bool {
	self := v.env.Node.Self()
	return !c.Off && (c.Secondary == self || c.Primary == self)
}

// dropPaused destroys the VM's twin or precreated domain, and tells the engine if a checkpoint goes with it.
func (v *VM) dropPaused() {
	if t := v.twin; t != nil && t.standby.HasCheckpoint() {
		v.env.Later(model.Event{Kind: model.EventStandbyFailed, Flags: model.FlagLost})
	}
	v.dropPrecreated()
	v.dropTwin()
}
