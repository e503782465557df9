package node

import (
	"cmp"
	"time"

	"holdfast/engine/model"
)

// SetRehomeAfter replaces the engine's Timing.RehomeAfter; 0 restores it.
func (n *Node) SetRehomeAfter(wait time.Duration) {
	if n.rehomeAfter.Swap(int64(wait)) != int64(wait) {
		n.Later(model.Event{Kind: model.EventRehomeAfter, Duration: wait})
	}
}

// RehomeAfter returns the one in effect. Any goroutine may call it.
func (n *Node) RehomeAfter() time.Duration {
	return cmp.Or(time.Duration(n.rehomeAfter.Load()), n.cfg.Engine.Timing.RehomeAfter)
}
