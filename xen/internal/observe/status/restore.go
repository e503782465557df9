package status

import (
	"fmt"

	"holdfast/engine/pool"
	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/internal/core/events"
	"holdfast/xen/internal/vm/volume"
)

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
