package sim

import "holdfast/engine/model"

// overlapLimit is the largest checkpoint beside which a daemon has memory for another one.
const overlapLimit = 64 << 20

// stagedCheckpoints are the last two checkpoints that were taken on a host. No more can be unacknowledged.
type stagedCheckpoints [2]struct {
	epoch model.Epoch
	data  *attachment
}

// get returns the checkpoint of epoch, or nil.
func (s *stagedCheckpoints) get(epoch model.Epoch) *attachment {
	if slot := &s[epoch%2]; slot.epoch == epoch {
		return slot.data
	}
	return nil
}

// add returns an empty checkpoint for epoch. The one before it stays only if the epochs overlap.
func (s *stagedCheckpoints) add(w *World, epoch model.Epoch, overlaps bool) *attachment {
	if !overlaps {
		s.clear(w)
	}
	slot := &s[epoch%2]
	w.drop(slot.data)
	slot.epoch, slot.data = epoch, w.grab()
	return slot.data
}

func (s *stagedCheckpoints) clear(w *World) {
	for _, slot := range s {
		w.drop(slot.data)
	}
	*s = stagedCheckpoints{}
}

// offersOverlap reports whether the daemon can take another checkpoint while the given one is unacknowledged.
func (p *place) offersOverlap(checkpoint *attachment) bool {
	return p.plug.twoMarks && checkpoint.bulk <= overlapLimit
}
