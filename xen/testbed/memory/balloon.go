package memory

import (
	"math"

	"holdfast/xen/hypervisor/state"
)

// Absent is the content of an added page that the guest has given back to the hypervisor.
const Absent = math.MaxUint64

// BalloonOut has the guest give back its added pages from first up to, and not including, end.
func (d *Domain) BalloonOut(first, end int) { d.fill(first, end, Absent) }

// BalloonIn has it take them again, blank.
func (d *Domain) BalloonIn(first, end int) { d.fill(first, end, 0) }

func (d *Domain) fill(first, end int, word uint64) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for i := first; i < end; i++ {
		d.load.set(i, word)
	}
}

// read adds frames to pages. An absent one stands for the rest of its range. mu is held.
func (d *Domain) read(frames []state.Frame, pages *state.Pages) {
	var hole state.Range
	for _, f := range frames {
		switch {
		case !d.absent(f):
			pages.Add(f, d.page(f))
		case f < hole.First || f >= hole.End:
			hole = state.Range{First: f, End: f}
			for d.absent(hole.End) {
				hole.End++
			}
			pages.AddAbsent(hole)
		}
	}
}

func (d *Domain) absent(f state.Frame) bool {
	return f >= Pages && int(f-Pages) < len(d.load.words) && d.load.words[f-Pages] == Absent
}

// release gives up a twin's added pages in a range. mu is held.
func (d *Domain) release(r state.Range) {
	for f := max(r.First, Pages); f < min(r.End, state.Frame(Pages+len(d.load.words))); f++ {
		d.load.words[f-Pages] = Absent
	}
}
