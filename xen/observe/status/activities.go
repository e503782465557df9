package status

import (
	"fmt"

	"holdfast/engine/model"
	"holdfast/engine/pool"
	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/core/events"
	"holdfast/xen/pool/activity"
	"holdfast/xen/vm/volume"
)

// describeActivities also gives clients the table's verdicts, so that they need no copy of it.
func (w *view) describeActivities() (described []*v1.Activity) {
	for _, a := range w.activities {
		d := &v1.Activity{Phase: a.Phase.String(), Text: w.cfg.Activity.Describe(a), OperationId: a.Operation}
		if a.VM != 0 {
			d.Vm = w.node.VMName(a.VM)
		}
		if a.Host != model.NoNode {
			d.Member = w.node.MemberName(a.Host)
		}
		for _, command := range activity.Commands() {
			switch activity.VerdictOn(command, a.Phase) {
			case activity.Refuse:
				d.Refuses = append(d.Refuses, string(command))
			case activity.Wait:
				d.Delays = append(d.Delays, string(command))
			}
		}
		described = append(described, d)
	}
	return described
}

// chosenHost returns the only host on which a VM can start, because its copy there has been chosen, or NoNode.
func (w *view) chosenHost(id model.VMID) model.NodeID {
	for _, a := range w.activities {
		if a.VM == id && a.Phase.In(activity.Writing|activity.Stalled|activity.Choosing) {
			return a.Host
		}
	}
	return model.NoNode
}

// addRestore says so if a backup is being written to the disks of a VM that is off.
func (w *view) addRestore(v *v1.VM, c *pool.Config) {
	kept, pending := volume.PendingRestore(w.node, c)
	if !pending {
		return
	}
	v.Note, v.RestoredPercent = "is being restored on "+w.node.MemberName(kept.Host), new(uint32)
	if g := w.cfg.Guests.Find(c.VM); kept.Host == w.self && g != nil && g.Volume() != nil {
		state := g.Volume().Restore(kept.Restore)
		if *v.RestoredPercent = state.Percent; state.Err != nil {
			v.Note = "its restore cannot continue: " + events.Reason(state.Err)
		} else {
			v.Note += fmt.Sprintf(": %d %%", state.Percent)
		}
	}
}
