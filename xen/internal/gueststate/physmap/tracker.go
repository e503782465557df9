package physmap

import (
	"slices"

	"holdfast/xen/hypercall"
	"holdfast/xen/state"
)

// Tracker knows where a running guest has memory. It is not safe for concurrent use.
//
// Xen's dirty log does not tell that: it never marks a frame that loses its memory, and before Xen 4.19 it marks neither a frame that gets
// some nor writes to it until the log is next cleaned. To look at every frame takes too long for each checkpoint. So the Tracker does that
// only when there is a sign of change, and then until it finds none:
//
//   - the number of the domain's pages or its highest frame is another one, as after ballooning;
//   - a dirty frame is not as it was known;
//   - a sentinel frame is gone. A move keeps the number of pages, but firmware and device model take what they move from the end of a
//     run of RAM.
type Tracker struct {
	xen       Reader
	domain    hypercall.Domain
	present   frameSet
	end       state.Frame
	info      hypercall.Info // from before the newest look
	sentinels []state.Frame
	added     []state.Frame // by the newest scan
	changing  bool          // the newest Update saw a change

	answers [hypercall.Batch]bool // for asKnown, which must not allocate while the guest is suspended
}

// Track looks at every frame of a domain whose dirty log is on. Update must follow before any page is read.
func Track(x Reader, d hypercall.Domain) (*Tracker, error) {
	t := &Tracker{xen: x, domain: d, changing: true}
	var err error
	if _, t.info, t.end, err = t.measure(); err != nil {
		return nil, err
	}
	t.present, err = scan(x, d, t.end, t.info.Pages, nil)
	return t, err
}

// measure reports whether the size of the domain is still the same.
func (t *Tracker) measure() (same bool, info hypercall.Info, end state.Frame, err error) {
	if info, err = t.xen.Info(t.domain); err != nil {
		return false, info, 0, err
	}
	frames, err := t.xen.Frames(t.domain)
	if err != nil {
		return false, info, 0, err
	}
	end = max(t.end, state.Frame(frames))
	return info.Pages == t.info.Pages && end == t.end, info, end, checkEnd(t.domain, end, info.MaxPages)
}

// End returns how many frames the map reaches over.
func (t *Tracker) End() uint64 { return uint64(t.end) }

// Pages returns how many pages the domain had at the newest Update.
func (t *Tracker) Pages() uint64 { return t.info.Pages }

// Changing reports whether the map changed lately, or the guest still has more than its limit and will give up pages.
// Meanwhile no page should stay mapped: the domain would count it as its own even after it has given it up.
func (t *Tracker) Changing() bool { return t.changing || t.info.Pages > t.info.MaxPages }

// Update follows each cleaning of the dirty log. It adds to the dirty frames those that the log misses, and returns all in rising order.
// Of a new hole it adds the first frame.
func (t *Tracker) Update(dirty []state.Frame) ([]state.Frame, error) {
	same, info, end, err := t.measure()
	if err != nil {
		return nil, err
	}
	t.info, t.end = info, end
	if same = same && !t.changing; same {
		if same, err = t.asKnown(dirty); err == nil && same {
			same, err = t.asKnown(t.sentinels)
		}
	}
	if t.changing = !same; err != nil || same {
		return dirty, err
	}
	return t.rescan(dirty)
}

// asKnown reports whether all of the frames have memory, or none, as they had at the newest scan.
func (t *Tracker) asKnown(frames []state.Frame) (bool, error) {
	for batch := range slices.Chunk(frames, hypercall.Batch) {
		if err := t.xen.Present(t.domain, batch, t.answers[:len(batch)]); err != nil {
			return false, err
		}
		for i, f := range batch {
			if t.present.has(f) != t.answers[i] {
				return false, nil
			}
		}
	}
	return true, nil
}

func (t *Tracker) rescan(dirty []state.Frame) ([]state.Frame, error) {
	now, err := scan(t.xen, t.domain, t.end, t.info.Pages, t.present)
	if err != nil {
		return nil, err
	}
	dirty = append(dirty, t.added...) // once more: they may have come after the log was cleaned, and been written unnoticed
	t.added = now.without(t.present).appendRange(t.added[:0], state.Range{End: t.end})
	dirty = append(dirty, t.added...)
	removed := t.present.without(now)
	for f := removed.next(0); f != unbounded; f = removed.next(now.next(f)) {
		dirty = append(dirty, f)
	}
	t.changing = len(t.added) > 0 || removed.next(0) != unbounded
	t.present = now
	t.chooseSentinels()
	slices.Sort(dirty)
	return slices.Compact(dirty), nil
}

const (
	// sentinelStep is the distance of sentinel frames, 1 MiB: the smallest video memory has 4.
	sentinelStep = 256
	// sentinelSpan is how far from the end of a run they reach, 512 MiB: the largest video memory has 256, and ROMs lie behind it.
	sentinelSpan = 512 * sentinelStep
)

// chooseSentinels picks frames at the end of each long run. Only a guest with firmware and device model has memory that moves.
func (t *Tracker) chooseSentinels() {
	t.sentinels = t.sentinels[:0]
	if !t.info.Emulated {
		return
	}
	for first := t.present.next(0); first != unbounded; {
		end := t.present.nextAbsent(first)
		for back := state.Frame(0); back+sentinelStep <= min(end-first, sentinelSpan); back += sentinelStep {
			t.sentinels = append(t.sentinels, end-1-back)
		}
		first = t.present.next(end)
	}
}

// Lost takes a frame that could not be mapped while the guest ran. The next Update names it again.
func (t *Tracker) Lost(f state.Frame) { t.added, t.changing = append(t.added, f), true }

// All appends the frames with memory to list, and frame 0 in any case. Filter finds every hole from these.
func (t *Tracker) All(list []state.Frame) []state.Frame {
	return t.present.appendRange(append(list, 0), state.Range{First: 1, End: t.end})
}

// Filter appends those of the frames that have memory to list. It notes the others in pages as absent, and the hole that follows any frame.
func (t *Tracker) Filter(list, frames []state.Frame, pages *state.Pages) []state.Frame {
	var hole state.Range // the newest one: many frames may lie in it
	for _, f := range frames {
		if t.present.has(f) {
			list = append(list, f)
			f++
		}
		if !t.present.has(f) && (f < hole.First || f >= hole.End) {
			hole = state.Range{First: f, End: t.present.next(f)}
			pages.AddAbsent(hole)
		}
	}
	return list
}
