package daemon

import (
	"fmt"
	"time"

	"holdfast/engine/model"
	"holdfast/engine/pool"
	v1 "holdfast/xen/api/holdfast/v1"
)

// explainUpgrade describes a VM whose level was raised to ft, and whose memory is not on its other host yet.
func (w *view) explainUpgrade(v *v1.VM, c *pool.Config, other model.NodeID) {
	v.State, v.Note = v1.VM_UPGRADING, fmt.Sprintf("protected as at level ha until %s has its memory", v.OtherCopy)
	v.NeedsMajority = !w.d.node.DecidesWithout(c.Primary) || !w.d.node.DecidesWithout(other)
	if w.d.restless(c.VM) {
		v.Note += "; it does not stand still for a checkpoint: holdfast events"
	}
	if note := w.d.checkpointNote(c.VM, false); note != "" {
		v.Note += "; " + note
	}
	if percent, underWay := w.d.copied(c.VM); underWay {
		v.CopiedPercent = &percent
	}
	if i := w.d.vms[c.VM]; i != nil && i.instance != nil {
		if rest := uint32(i.instance.source.copying.rest() / time.Second); rest > 0 {
			v.ReadyInSeconds = &rest
		}
	}
}

// upgradeSummary says what the loss of a host means while VMs are on their way to ft.
func upgradeSummary(vms []string) string {
	return fmt.Sprintf("Any one host may fail, but %s would be booted on the other host, as at level ha: the memory is still being copied.", list(vms))
}

// hasBothDisks reports whether a VM runs, and can at least be booted on its other host.
func hasBothDisks(v *v1.VM) bool { return v.State == v1.VM_REDUNDANT || v.State == v1.VM_UPGRADING }
