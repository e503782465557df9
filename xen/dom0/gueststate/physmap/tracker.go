package physmap

import (
	"errors"
	"fmt"
	"slices"

	"holdfast/xen/dom0/hypercall"
	"holdfast/xen/hypervisor/frameset"
	"holdfast/xen/hypervisor/state"
)

// Logger is what a Tracker asks of a hypervisor: hypercall.Xen.
type Logger interface {
	Reader
	LogsNewPages() bool
}

// Tracker knows where a running guest has memory. It is not safe for concurrent use, except for Search.
//
// Xen's dirty log does not tell that: it never marks a frame that loses its memory, and before Xen 4.19 it marks neither a frame that gets
// some nor writes to it until the log is next cleaned. So the Tracker looks up the dirty frames, and looks further when there is a sign of
// change, until it finds none:
//
//   - the number of the domain's pages or its highest frame is another one, as after ballooning;
//   - a dirty frame is not as it was known;
//   - a sentinel frame is gone. A move keeps the number of pages, but firmware and device model take what they move from the end of a
//     run of RAM.
type Tracker struct {
	memoryMap
	logsNewPages bool
	unmap        func() error
	mostScanned  int

	end        state.Frame
	info       hypercall.Info // from before the newest look
	sentinels  []state.Frame
	changing   bool // the newest Update saw a change
	distrusted bool
	search     search

	// What the newest Update has found.
	added   frameset.Set
	missed  frameset.Set // by the dirty log
	holeEnd state.Frame  // behind the frame that was last found gone
	differs bool
}

const (
	// mostScanned is the largest guest, 1 GiB, whose frames are all looked up at any sign of change. A lookup takes Xen up to about 100 ns.
	mostScanned = 1 << 30 / state.PageBytes
	// mostListed is the largest guest, 4 GiB, whose frames are all put into a list.
	mostListed = 4 << 30 / state.PageBytes
)

// Track looks at every frame of a domain whose dirty log is on. Update must follow before any page is read. unmap ends the caller's
// mappings of the domain's pages.
func Track(x Logger, d hypercall.Domain, unmap func() error) (*Tracker, error) {
	t := &Tracker{memoryMap: memoryMap{xen: x, domain: d}, logsNewPages: x.LogsNewPages(), unmap: unmap, mostScanned: mostScanned, changing: true}
	if err := t.measure(); err != nil {
		return nil, err
	}
	err := t.scanAll()
	t.changed = t.note
	return t, err
}

// measure reads the size of the domain.
func (t *Tracker) measure() error {
	info, err := t.xen.Info(t.domain)
	if err != nil {
		return err
	}
	frames, err := t.xen.Frames(t.domain)
	if err != nil {
		return err
	}
	end := max(t.end, state.Frame(frames))
	if err := checkEnd(t.domain, end, info.MaxPages); err != nil {
		return err
	}
	t.info, t.end = info, end
	return nil
}

// End returns how many frames the map reaches over.
func (t *Tracker) End() uint64 { return uint64(t.end) }

// Pages returns how many pages the domain had at the newest Update.
func (t *Tracker) Pages() uint64 { return t.info.Pages }

// Changing reports whether the map changed lately, or the guest still has more than its limit and will give up pages.
// Meanwhile no page should stay mapped: the domain would count it as its own even after it has given it up. And the next
// reading of the dirty log must clean it, or writes to a new page would stay unlogged after its last copy.
func (t *Tracker) Changing() bool {
	return t.changing || t.distrusted || t.search.unsettled || t.info.Pages > t.info.MaxPages
}

// Distrust says that frames may have got memory without any trace. The next Update names all of them.
func (t *Tracker) Distrust() { t.distrusted = true }

// Lost takes a frame that could not be mapped while the guest ran. The next Update names it again.
func (t *Tracker) Lost(f state.Frame) {
	t.added.Add(f)
	t.changing = true
}

// Update follows each reading of the dirty log, whose frames are in rising order. It adds those that the log misses, and returns all in that
// order. Of a new hole it adds the first frame. While the guest is stopped, Filter is exact about each frame that is returned.
func (t *Tracker) Update(dirty []state.Frame) ([]state.Frame, error) {
	all, err := t.update(func() error { return t.check(dirty) })
	switch {
	case err != nil || !all && t.missed.Len() == 0:
		return dirty, err
	case all && t.present.Len() > mostListed:
		return nil, fmt.Errorf("domain %d: it may have taken back memory that it gave up a moment ago, so all of it is copied again", t.domain)
	case all:
		t.AddAll(&t.missed)
	}
	dirty = t.missed.Append(dirty, 0, t.missed.Len())
	slices.Sort(dirty)
	return slices.Compact(dirty), nil
}

// UpdateSet is Update for a running guest that may have dirtied much of its memory.
func (t *Tracker) UpdateSet(dirty *frameset.Set) error {
	all, err := t.update(func() error { return t.checkSet(dirty) })
	if dirty.AddSet(&t.missed); all {
		t.AddAll(dirty)
	}
	return err
}

// update brings the map up to date and fills missed. It reports whether any frame may have changed besides.
func (t *Tracker) update(checkDirty func() error) (all bool, err error) {
	again := t.added // they may have come after the log was cleaned, and been written unnoticed
	t.added, t.missed, t.holeEnd, t.differs = frameset.Set{}, frameset.Set{}, frameset.None, false
	t.missed.AddSet(&again)
	for _, f := range t.search.gone { // first, so that one which is back is found like any new frame
		t.put(f, false)
	}
	t.search.gone = t.search.gone[:0]
	pages, end, tookBack := t.info.Pages, t.end, false
	if err := errors.Join(checkDirty(), t.checkSet(&again), t.check(t.sentinels), t.measure()); err != nil {
		return false, err
	}
	if t.changing || t.differs || t.distrusted || t.info.Pages != pages || t.end != end {
		if err := errors.Join(t.unmap(), t.measure()); err != nil { // a mapped page that was given up would hide one that is added later
			return false, err
		}
		tookBack = !t.logsNewPages && t.search.unsettled && t.info.Pages > pages // perhaps a frame that was never seen to be gone
		all = t.distrusted || tookBack
		if err := t.look(pages, end, all); err != nil {
			return false, err
		}
		t.missed.AddSet(&t.added)
		t.chooseSentinels()
	}
	t.changing, t.search.unsettled = t.differs, t.search.left > 0
	t.distrusted = tookBack // like any added frame, that one is named twice
	return all, nil
}

// note takes a frame that was not as it was known.
func (t *Tracker) note(f state.Frame, present bool) {
	if t.differs = true; present {
		t.added.Add(f)
		return
	}
	if f != t.holeEnd {
		t.missed.Add(f)
	}
	t.holeEnd = f + 1
}

// look finds each frame that has got memory since the domain had so many pages, up to that end. If it is cheap or necessary, it also finds
// each that has lost some. Otherwise it leaves those to Search.
func (t *Tracker) look(pages uint64, end state.Frame, all bool) error {
	first, holes := state.Frame(0), int(t.end)-t.present.Len()
	if t.logsNewPages && !t.distrusted {
		first, holes = end, int(t.end-end) // the log was read only up to there
	}
	if known := t.present.Len(); known <= max(t.mostScanned, holes) || all && known <= mostListed {
		return t.scanAll()
	}
	if err := t.checkHoles(first, t.end); err != nil {
		return err
	}
	// Memory that has moved must leave the twin at once: it would hide a device that the guest puts there.
	if t.added.Len() > 0 && slices.ContainsFunc(t.sentinels, func(f state.Frame) bool { return !t.present.Has(f) }) {
		return t.scanAll()
	}
	now, err := t.xen.Info(t.domain) // a running guest may have added some of those frames since it was measured
	if t.distrusted || t.info.Pages < pages || now.Pages < pages+uint64(t.added.Len()) || t.search.left > 0 && t.end != end {
		t.search.left = batchesBelow(t.end)
	}
	return err
}

func (t *Tracker) scanAll() error {
	t.search.left = 0
	return t.scan(t.end, t.info.Pages)
}

const (
	// sentinelStep is the distance of sentinel frames, 1 MiB: the smallest video memory has 4.
	sentinelStep = 256
	// sentinelSpan is how far from the end of a run they reach, 512 MiB: the largest video memory has 256, and ROMs lie behind it.
	sentinelSpan = 512 * sentinelStep
	// lowEnd is 4 GiB.
	lowEnd = 4 << 30 / state.PageBytes
)

// chooseSentinels picks frames at the end of long runs. Only a guest with firmware and device model has memory that moves, and it has that
// below 4 GiB or at the end of its RAM. The runs between those are the balloon's work, and may be very many.
func (t *Tracker) chooseSentinels() {
	t.sentinels = t.sentinels[:0]
	if !t.info.Emulated {
		return
	}
	top := t.present.Nth(max(t.present.Len()-sentinelSpan, 0))
	for first := t.present.Next(0); first != frameset.None; {
		end := t.present.NextAbsent(first)
		for back := state.Frame(0); back+sentinelStep <= min(end-first, sentinelSpan); back += sentinelStep {
			t.sentinels = append(t.sentinels, end-1-back)
		}
		if end >= lowEnd {
			end = max(end, top)
		}
		first = t.present.Next(end)
	}
}

// AddAll adds the frames with memory to a set, and frame 0 in any case. Filter finds every hole from these.
func (t *Tracker) AddAll(set *frameset.Set) {
	set.AddSet(&t.present)
	set.Add(0)
}

// Filter appends those of the frames that have memory to list. It notes the others in pages as absent, and the hole that follows any frame.
func (t *Tracker) Filter(list, frames []state.Frame, pages *state.Pages) []state.Frame {
	var hole state.Range // the newest one: many frames may lie in it
	for _, f := range frames {
		if t.present.Has(f) {
			list = append(list, f)
			f++
		}
		if !t.present.Has(f) && (f < hole.First || f >= hole.End) {
			hole = state.Range{First: f, End: t.present.Next(f)}
			pages.AddAbsent(hole)
		}
	}
	return list
}
