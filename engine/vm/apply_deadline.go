package vm

import (
	"time"

	"holdfast/engine/model"
)

// mostBehind is how many acknowledged checkpoints a copy may have left to apply and still count as keeping up. With short epochs a
// healthy one may never be without any.
const mostBehind = 4

// applyDeadline says when a secondary's copy counts as failed because the writes of a checkpoint are not on it.
type applyDeadline struct {
	epoch model.Epoch // the checkpoint that is to be applied by then
	at    model.Time
}

// missed reports whether a copy that has applied less than it acknowledged has failed. One that keeps up gets a new deadline.
func (d *applyDeadline) missed(now model.Time, applied, acknowledged model.Epoch, patience time.Duration) bool {
	if now >= d.at && applied >= d.epoch && acknowledged-applied <= mostBehind {
		*d = applyDeadline{acknowledged, now.Add(patience)}
	}
	return now >= d.at
}
