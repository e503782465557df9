package daemon

import (
	"time"

	"holdfast/engine/model"
)

// listen tells the engine, once until the next mark, that the guest has said something that waits: now, or as soon as it has. Whoever changes for
// what an instance listens calls it.
func (i *instance) listen() {
	if i.v.instance != i || !i.ready || i.asked || !i.holds || i.source.capturing.Load() { // a checkpoint is on its way already
		return
	}
	for _, card := range i.cards {
		if card.Spoke(func() { i.v.d.call(i.listen) }) {
			i.asked = true
		}
	}
	if i.asked {
		i.spoke, i.echoes = time.Now(), true
		i.v.tell(model.Event{Kind: model.EventOutput})
	}
}

// echo says it once more of guests that spoke since the last glance, because a mark may have overtaken their last packet. With checkpoints
// the next mark comes anyway.
func (d *Daemon) echo() {
	for _, v := range d.vms {
		if i := v.instance; i != nil && i.echoes && d.node.Pool().VM(v.id).Protection() != model.LevelFT {
			i.echoes = false
			v.tell(model.Event{Kind: model.EventOutput})
		}
	}
}
