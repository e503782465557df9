package inventory

import (
	"holdfast/engine/model"
	"holdfast/xen/core/events"
	"holdfast/xen/disk/space"
)

// Space returns the disk space of a host that reserves some, or nil. For another host that is its last report.
func (inv *Inventory) Space(id model.NodeID) *space.Usage { return inv.space[id] }

// noteSpace is not for the loop.
func (inv *Inventory) noteSpace(now *space.Usage, err error) {
	n := inv.node
	if err != nil {
		n.Log().Warn("cannot measure the space of snapshots", "error", err)
		return
	}
	n.Post(func() {
		before := inv.space[n.Self()]
		inv.space[n.Self()] = now
		switch wasLow, low := before != nil && before.Low, now != nil && now.Low; {
		case low && !wasLow:
			inv.cfg.Events.Say(events.SpaceLow, "", n.SelfName())
		case wasLow && !low:
			inv.cfg.Events.Say(events.SpaceRestored, "", n.SelfName())
		}
	})
}
