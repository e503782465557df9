package operate

import (
	"fmt"

	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/base/units"
)

// printCheckpointMethod prints the method in use, or else the one that is set.
func (a *asking) printCheckpointMethod(v *v1.VM) {
	switch c := v.Checkpoints; {
	case c == nil && v.CheckpointMethod != "":
		fmt.Fprintf(a.Out, "\ncheckpoint method: set to %s\n", v.CheckpointMethod)
	case c == nil:
	case c.Fallbacks > 0:
		fmt.Fprintf(a.Out, "\ncheckpoint method: %s; %d in the last minute fell back to cooperative, most recently because %s\n",
			c.Method, c.Fallbacks, c.Reason)
	case c.Reason != "":
		fmt.Fprintf(a.Out, "\ncheckpoint method: %s, because %s\n", c.Method, c.Reason)
	default:
		fmt.Fprintf(a.Out, "\ncheckpoint method: %s\n", c.Method)
	}
}

// printCost prints what the protection of a VM costs, and its latency target.
func (a *asking) printCost(v *v1.VM) {
	target := "auto"
	if v.LatencyTargetMs != 0 {
		target = fmt.Sprintf("%d ms", v.LatencyTargetMs)
	}
	c := v.Cost
	if c == nil {
		if v.LatencyTargetMs != 0 {
			fmt.Fprintf(a.Out, "\nlatency target: %s\n", target)
		}
		return
	}
	latency, pause := "-", "-"
	if c.AddedLatencyP99Ms > 0 {
		latency = fmt.Sprintf("%.1f ms median, %.1f ms p99", c.AddedLatencyP50Ms, c.AddedLatencyP99Ms)
	}
	if c.PauseMs > 0 {
		pause = fmt.Sprintf("%.1f ms median", c.PauseMs)
	}
	a.table([][]string{
		{"COST", "LAST MINUTE"},
		{"added latency", fmt.Sprintf("%s (target: %s)", latency, target)},
		{"pause", pause},
		{"checkpoints", fmt.Sprintf("%.1f a second", c.CheckpointsPerSecond)},
		{"bandwidth", units.Size(uint64(c.BytesPerSecond)) + "/s"},
		{"throttled", fmt.Sprintf("%.1f %% of the time", 100*c.ThrottledShare)},
	})
	if c.Advice != "" {
		fmt.Fprintf(a.Out, "\nadvice: %s\n", c.Advice)
	}
}
