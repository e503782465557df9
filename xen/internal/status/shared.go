package status

import (
	"fmt"

	"holdfast/engine/pool"
	v1 "holdfast/xen/api/holdfast/v1"
)

// describeShared describes a VM on shared storage that is switched on, and whose host is heard.
func (w *view) describeShared(v *v1.VM, c *pool.Config) {
	switch {
	case c.Cause == pool.KindClaim:
		v.State, v.Note = v1.VM_STARTING, fmt.Sprintf("starts on %s once it is certain to have stopped on %s", v.RunsOn, v.OtherCopy)
	case c.Cause == pool.KindRelease || c.Cause == pool.KindOn || c.Primary == w.self && !w.node.Runs(c.VM):
		v.State, v.Note = v1.VM_STARTING, "is starting on "+v.RunsOn
	case !w.heard.Has(c.Homes.Other(c.Primary)):
		v.State, v.Note = v1.VM_ONE_COPY, v.OtherCopy+" is unreachable, so no host could take over"
		w.onlyCopy[v.Name] = v.RunsOn
	default:
		v.State, v.NeedsMajority = v1.VM_REDUNDANT, w.quorumNeedsHomes(c)
	}
}
