package guest

import (
	"time"

	"holdfast/engine/model"
	"holdfast/xen/core/node"
)

// LatencyTarget is a VM's document with the time for which its output may wait at level ft. A member of an earlier release ignores it.
type LatencyTarget struct {
	Milliseconds uint32 `json:"milliseconds,omitempty"` // 0: automatic
}

// LatencyTargetKey returns the key of that document.
func LatencyTargetKey(id model.VMID) model.DocumentKey {
	return model.DocumentKey{VM: id, Number: node.DocumentLatencyTarget}
}

// applyLatencyTarget tells the engine the VM's latency target, if it has or had one.
func (v *VM) applyLatencyTarget() {
	var target LatencyTarget
	if v.env.Node.Read(LatencyTargetKey(v.ID()), &target) || v.hadLatencyTarget {
		v.hadLatencyTarget = true
		v.env.Later(model.Event{Kind: model.EventLatencyTarget, Duration: time.Duration(target.Milliseconds) * time.Millisecond})
	}
}
