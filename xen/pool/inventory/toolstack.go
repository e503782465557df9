package inventory

import (
	"context"
	"time"

	"holdfast/xen/core/events"
	"holdfast/xen/core/health"
)

const toolstackInterval = 2 * time.Second

// watchToolstack gathers the evidence that this host could create a domain. A secondary would otherwise first try in a failover.
// It is not for the loop.
func (inv *Inventory) watchToolstack() {
	// The evidence expires long before. This only ends a command that would hang even after a repair.
	timeout := 3 * inv.cfg.Health.MaxAge(health.Toolstack)
	for {
		ctx, cancel := context.WithTimeout(inv.node.Context(), timeout)
		err := inv.cfg.Hypervisor.CheckToolstack(ctx)
		if err == nil {
			inv.toolstack.Report()
		} else if ctx.Err() == nil {
			inv.toolstack.Report(health.Fault{Cause: events.Reason(err)})
		}
		cancel()
		if !inv.node.Tick(toolstackInterval) {
			return
		}
	}
}
