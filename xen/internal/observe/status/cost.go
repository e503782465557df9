package status

import (
	"time"

	"holdfast/engine/model"
	"holdfast/engine/pool"
	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/internal/pool/cluster"
	"holdfast/xen/internal/vm/guest"
)

// addCost adds a VM's latency target and, if it runs here at level ft, what its protection costs.
func (w *view) addCost(v *v1.VM, c *pool.Config) {
	var target guest.LatencyTarget
	w.node.Read(guest.LatencyTargetKey(c.VM), &target)
	v.LatencyTargetMs = target.Milliseconds
	if c.Primary != w.self || c.Level != model.LevelFT || v.State != v1.VM_REDUNDANT {
		return
	}
	g := w.guestState(c.VM)
	v.Cost = &v1.Cost{
		PauseMs:           milliseconds(g.Pause),
		AddedLatencyP50Ms: milliseconds(g.AddedLatency.P50), AddedLatencyP99Ms: milliseconds(g.AddedLatency.P99),
		CheckpointsPerSecond: g.CheckpointsPerSecond, BytesPerSecond: g.BytesPerSecond, ThrottledShare: g.ThrottledShare,
	}
}

func milliseconds(d time.Duration) float64 { return float64(d) / float64(time.Millisecond) }

func costToWire(c *v1.Cost) *cluster.Cost {
	if c == nil {
		return nil
	}
	return &cluster.Cost{
		PauseMs: c.PauseMs, AddedLatencyP50Ms: c.AddedLatencyP50Ms, AddedLatencyP99Ms: c.AddedLatencyP99Ms,
		CheckpointsPerSecond: c.CheckpointsPerSecond, BytesPerSecond: c.BytesPerSecond, ThrottledShare: c.ThrottledShare,
	}
}

func costFromWire(c *cluster.Cost) *v1.Cost {
	if c == nil {
		return nil
	}
	return &v1.Cost{
		PauseMs: c.PauseMs, AddedLatencyP50Ms: c.AddedLatencyP50Ms, AddedLatencyP99Ms: c.AddedLatencyP99Ms,
		CheckpointsPerSecond: c.CheckpointsPerSecond, BytesPerSecond: c.BytesPerSecond, ThrottledShare: c.ThrottledShare,
	}
}
