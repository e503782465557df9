package daemon

import (
	"holdfast/engine/model"
	"holdfast/xen/vm/guest"
)

// WriteLatencyTarget stores a VM's latency target in the pool's log.
func (d *Daemon) WriteLatencyTarget(name string, milliseconds uint32) error {
	n := d.node
	return n.Rewrite(n.Context(), func() (model.Command, error) {
		return n.Write(guest.LatencyTargetKey(n.FindVM(name)), guest.LatencyTarget{Milliseconds: milliseconds}), nil
	})
}
