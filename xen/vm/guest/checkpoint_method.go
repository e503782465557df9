package guest

import (
	"cmp"
	"errors"
	"time"

	"holdfast/engine/model"
	"holdfast/xen/core/events"
	"holdfast/xen/core/node"
	"holdfast/xen/hypervisor"
	"holdfast/xen/vm/checkpoint"
)

// CheckpointMethod is a VM's document with the operator's choice of how its guest is stopped. A member of an earlier release ignores it.
type CheckpointMethod struct {
	Method hypervisor.Method `json:"method,omitempty"` // empty: checkpoint.DefaultMethod
}

// OrDefault returns the method that applies.
func (c CheckpointMethod) OrDefault() hypervisor.Method {
	return cmp.Or(c.Method, checkpoint.DefaultMethod)
}

// CheckpointMethodKey returns the key of that document.
func CheckpointMethodKey(id model.VMID) model.DocumentKey {
	return model.DocumentKey{VM: id, Number: node.DocumentCheckpointMethod}
}

// applyCheckpointMethod passes the choice on to the VM's instance, if it has one.
func (v *VM) applyCheckpointMethod() {
	if v.instance != nil {
		var choice CheckpointMethod
		v.env.Node.Read(CheckpointMethodKey(v.ID()), &choice)
		v.instance.source.SetMethod(choice.OrDefault())
	}
}

// declineFor is how long new twins of a VM decline transparent checkpoints after one has failed on them. It is long, because each further
// failure would cost a second copy of all memory before the VM is redundant.
const declineFor = 24 * time.Hour

// transparentFailure is the last time that a twin of a VM on this host could not take a transparent checkpoint.
type transparentFailure struct {
	why     string
	at      time.Time
	reports events.Repeats
}

// note records the error of a twin, if it is of that kind.
func (f *transparentFailure) note(err error) {
	if errors.Is(err, hypervisor.ErrNotTransparent) {
		f.why, f.at = events.Reason(err), time.Now()
	}
}

// declinesTransparent reports whether a new twin has to decline transparent checkpoints, and then tells operators why.
func (v *VM) declinesTransparent() bool {
	f := &v.transparentFailure
	if time.Since(f.at) >= declineFor {
		return false
	}
	if f.reports.Due(f.why) {
		v.env.Say(events.TransparentDeclined, f.why)
	}
	return true
}
