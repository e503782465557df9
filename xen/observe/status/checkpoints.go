package status

import (
	"holdfast/engine/pool"
	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/pool/cluster"
	"holdfast/xen/vm/guest"
)

// addCheckpointMethod adds the operator's choice and, for a VM that has a Cost, the method in use.
func (w *view) addCheckpointMethod(v *v1.VM, c *pool.Config) {
	var choice guest.CheckpointMethod
	w.node.Read(guest.CheckpointMethodKey(c.VM), &choice)
	if v.CheckpointMethod = string(choice.Method); v.Cost == nil {
		return
	}
	if g := w.guestState(c.VM); g.Method != "" {
		v.Checkpoints = &v1.Checkpoints{Method: string(g.Method), Reason: g.MethodReason, Fallbacks: uint32(g.Fallbacks)}
	}
}

func checkpointsToWire(c *v1.Checkpoints) *cluster.Checkpoints {
	if c == nil {
		return nil
	}
	return &cluster.Checkpoints{Method: c.Method, Reason: c.Reason, Fallbacks: c.Fallbacks}
}

func checkpointsFromWire(c *cluster.Checkpoints) *v1.Checkpoints {
	if c == nil {
		return nil
	}
	return &v1.Checkpoints{Method: c.Method, Reason: c.Reason, Fallbacks: c.Fallbacks}
}
