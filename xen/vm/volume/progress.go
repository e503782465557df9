package volume

import (
	"sync/atomic"
	"time"

	"holdfast/engine/model"
)

// progressWatch tells the engine that the copy's disks work, while operations wait for them. A copy that keeps up causes no system
// call, event or message. It belongs to the loop.
type progressWatch struct {
	// recent counts the unfinished operations that began since the last poll, and older has such counters from the polls before.
	recent  *atomic.Int32
	older   []*atomic.Int32
	reading bool      // the devices are being asked
	toldAt  time.Time // the newest evidence that the engine has
}

// begin counts an operation. Any goroutine ends it by adding -1 to the result.
func (w *progressWatch) begin() *atomic.Int32 {
	if w.recent == nil {
		w.recent = new(atomic.Int32)
	}
	w.recent.Add(1)
	return w.recent
}

// poll reports whether an operation has been waiting since the last call.
func (w *progressWatch) poll() (overdue bool) {
	waiting := w.older[:0]
	for _, count := range w.older {
		if count.Load() > 0 {
			waiting = append(waiting, count)
		}
	}
	overdue = len(waiting) > 0
	if w.recent != nil && w.recent.Load() > 0 {
		waiting, w.recent = append(waiting, w.recent), nil
	}
	w.older = waiting
	return overdue
}

func (v *Volume) pollProgress() {
	w, c, round := &v.progress, v.copy.open, v.io.round
	if !w.poll() || c == nil || w.reading {
		return
	}
	w.reading = true
	go func() { // the volume's workers may all be waiting for the disk
		progress := c.Progress()
		v.node.Soon(func() {
			w.reading = false
			if v.io.round != round || !progress.At.After(w.toldAt) {
				return
			}
			w.toldAt = progress.At
			v.node.Step(&model.Event{Kind: model.EventDiskProgress, VM: v.env.ID, Duration: time.Since(progress.At)})
		})
	}()
}
