package status

import (
	"context"

	"holdfast/engine/model"
	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/internal/cluster"
)

// Status asks other members in four steps, and each step waits for one that has just failed: 3 s in all. A caller that has to answer
// sooner does the asking in the background, with Refresh and Progress, and builds its status with Cached.

// Cached is Status without asking anybody. progress is what other hosts have last reported. ask are the hosts whose progress
// matters to this status.
func (r *Reporter) Cached(progress map[model.NodeID][]cluster.Progress) (s *v1.StatusResponse, ask model.NodeSet) {
	s = r.view().status()
	for host, vms := range r.remoteVMs(s) {
		mergeProgress(vms, progress[host])
		ask = ask.With(host)
	}
	return s, ask
}

// Refresh asks other members for all that Cached uses, apart from progress. It must not be called in the loop.
func (r *Reporter) Refresh(ctx context.Context) {
	r.cfg.Inventory.Refresh(ctx)
	r.RefreshRecovery(ctx)
}
