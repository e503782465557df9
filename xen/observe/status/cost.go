package status

import (
	"time"

	"holdfast/engine/model"
	"holdfast/engine/pool"
	"holdfast/xen/api"
	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/pool/cluster"
	"holdfast/xen/vm/guest"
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
	// The level of a group is its operator's decision, and protect would refuse another one.
	g.Slow = g.Slow && !w.cfg.Placement.Policies().VM(v.Name).HasLevel
	v.Cost = describeCost(v.Name, g)
}

func describeCost(name string, g guest.State) *v1.Cost {
	c := &v1.Cost{
		PauseMs:           milliseconds(g.Pause),
		AddedLatencyP50Ms: milliseconds(g.AddedLatency.P50), AddedLatencyP99Ms: milliseconds(g.AddedLatency.P99),
		CheckpointsPerSecond: g.CheckpointsPerSecond, BytesPerSecond: g.BytesPerSecond, ThrottledShare: g.ThrottledShare,
		SpeedShare: measured(g.SpeedShare),
	}
	if g.Slow {
		c.Advice = name + " has recently spent much time on checkpoints, and would be faster at level ha, " +
			"where a host failure reboots it: " + api.Command("protect", name, model.LevelHA.String())
	}
	return c
}

// addCostAdvice adds the advice about each VM to that of the pool.
func addCostAdvice(s *v1.StatusResponse) {
	for _, v := range s.Vms {
		if advice := v.Cost.GetAdvice(); advice != "" {
			s.Advice = append(s.Advice, advice)
		}
	}
}

// measured returns nil for a share of 0.
func measured(share float64) *float64 {
	if share == 0 {
		return nil
	}
	return &share
}

func milliseconds(d time.Duration) float64 { return float64(d) / float64(time.Millisecond) }

func costToWire(c *v1.Cost) *cluster.Cost {
	if c == nil {
		return nil
	}
	return &cluster.Cost{
		PauseMs: c.PauseMs, AddedLatencyP50Ms: c.AddedLatencyP50Ms, AddedLatencyP99Ms: c.AddedLatencyP99Ms,
		CheckpointsPerSecond: c.CheckpointsPerSecond, BytesPerSecond: c.BytesPerSecond, ThrottledShare: c.ThrottledShare,
		SpeedShare: c.GetSpeedShare(), Advice: c.Advice,
	}
}

func costFromWire(c *cluster.Cost) *v1.Cost {
	if c == nil {
		return nil
	}
	return &v1.Cost{
		PauseMs: c.PauseMs, AddedLatencyP50Ms: c.AddedLatencyP50Ms, AddedLatencyP99Ms: c.AddedLatencyP99Ms,
		CheckpointsPerSecond: c.CheckpointsPerSecond, BytesPerSecond: c.BytesPerSecond, ThrottledShare: c.ThrottledShare,
		SpeedShare: measured(c.SpeedShare), Advice: c.Advice,
	}
}
