package physmap

import (
	"holdfast/xen/dom0/hypercall"
	"holdfast/xen/hypervisor/state"
)

// search goes round a large guest's memory for the frames that it has given up.
type search struct {
	batch     int           // the next one, of hypercall.Batch frames
	left      int           // batches until it has been everywhere since the guest last gave one up
	gone      []state.Frame // for the next Update
	unsettled bool          // at the newest Update the map may still have had such frames
}

// mostGone bounds what one Update takes out of the map: 1 GiB.
const mostGone = 1 << 30 / state.PageBytes

// Search looks for frames that the guest has given up, until none is left or cancel is closed. It returns at once if there is no sign of
// any. It may run beside Filter, Lost and AddAll, and must have ended before the dirty log is read.
func (t *Tracker) Search(cancel <-chan struct{}) error {
	s := &t.search
	for s.left > 0 && len(s.gone) < mostGone {
		frames := t.frames[:0]
		for f := range state.Frame(hypercall.Batch) {
			if f += state.Frame(s.batch) * hypercall.Batch; t.present.Has(f) {
				frames = append(frames, f)
			}
		}
		if err := t.xen.Present(t.domain, frames, t.answers[:len(frames)]); err != nil {
			return err
		}
		for i, f := range frames {
			if !t.answers[i] {
				s.gone = append(s.gone, f)
			}
		}
		s.batch, s.left = (s.batch+1)%batchesBelow(t.end), s.left-1
		select {
		case <-cancel: // only now, so that it advances however short the epochs are
			return nil
		default:
		}
	}
	return nil
}
