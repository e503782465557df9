package hypercall

import (
	"errors"
	"slices"
	"time"

	"holdfast/xen/hypervisor/state"
)

// Kept is a cache of mappings of a domain's pages: to map a page costs more than to copy it. It is not safe for concurrent use,
// except for Page and Nth.
//
// A mapping holds the frames that one Map lacked, never their neighbours: to map a frame makes Xen allocate it if the domain is
// populated on demand. A mapping also holds a reference on each page. If the domain gives a page up, Xen neither frees it nor
// tells dom0, so the caller must Close the cache when the domain's memory map may have changed.
type Kept struct {
	get  func([]state.Frame) (*Mapping, error)
	now  func() time.Time
	most int

	index    slotTable
	maps     []*keptMapping
	byNumber []*keptMapping // at number-1; nil where a number is free
	mapped   int            // pages in maps
	all      uint64         // pages that the domain had

	found   [][]byte // the pages of the last Map
	lacking []int    // where found still has to be filled
}

// keptMapping is a mapping with its usage.
type keptMapping struct {
	Mapping
	number int
	reuses int // how many of its frames a later Map has asked for
	frames []state.Frame
	since  time.Time
}

// mostKeptPV is 2 GiB. Half-full mappings are enough to hold that within mostMaps.
const mostKeptPV = mostMaps * Batch / 2

// MostKept returns how many pages of one domain are worth keeping mapped. A mapped page costs a PV dom0 only a page table entry.
// A PVH dom0 needs a frame of its own for each, which some kernels take from its RAM; there the result is onPVH.
func (x *Xen) MostKept(onPVH int) int {
	if dom0, err := x.Info(0); err != nil || dom0.HVM {
		return onPVH
	}
	return mostKeptPV
}

// Keep returns a cache for up to most pages. Map may exceed that by the frames that it is given, until the next Map or Tidy.
func (x *Xen) Keep(d Domain, most int, write bool) *Kept {
	get := func(frames []state.Frame) (*Mapping, error) { return x.Map(d, frames, write) }
	return &Kept{get: get, now: time.Now, most: max(most, 0)}
}

// Map maps those of the frames that are not mapped yet. Pages that it returned before may be gone. The domain has so many pages
// in all. If it had another number, some were taken from it or given back, and what is mapped need not be its own any more.
//
// After Reserve and Tidy, a Map of frames that are all mapped makes no system call and allocates nothing.
func (k *Kept) Map(frames []state.Frame, all uint64) error {
	if k.all != all {
		if err := k.Close(); err != nil {
			return err
		}
		k.all = all
	}
	if err := k.shrink(); err != nil {
		return err
	}
	k.Reserve(len(frames))
	k.found, k.lacking = k.found[:len(frames)], k.lacking[:0]
	for i, f := range frames {
		s := k.index.get(f)
		if s == 0 {
			k.lacking = append(k.lacking, i)
		} else if s&slotReused == 0 {
			k.markReused(f, s)
		}
		k.found[i] = k.page(s)
	}
	for places := range slices.Chunk(k.lacking, Batch) {
		batch := make([]state.Frame, len(places))
		for i, place := range places {
			batch[i] = frames[place]
		}
		m, err := k.add(batch, k.now())
		if err != nil {
			return err
		}
		for i, place := range places {
			k.found[place] = m.Page(i)
		}
	}
	return nil
}

// Reserve allocates the lists that a Map of so many frames needs. Nth is not valid afterwards.
func (k *Kept) Reserve(frames int) {
	k.found, k.lacking = slices.Grow(k.found[:0], frames), slices.Grow(k.lacking[:0], frames)
}

// Page returns the memory of a frame that is mapped, or nil if the domain has none there.
func (k *Kept) Page(f state.Frame) []byte { return k.page(k.index.get(f)) }

// Nth is Page for the i-th frame of the last Map, without a lookup. It is valid until a method other than these two is called.
func (k *Kept) Nth(i int) []byte { return k.found[i] }

// Forget has frames mapped anew next time: the domain has other memory there by now.
func (k *Kept) Forget(frames []state.Frame) {
	for _, f := range frames {
		k.index.delete(f)
	}
}

// Close unmaps everything. It can be used again.
func (k *Kept) Close() error {
	var failures []error
	for _, m := range k.maps {
		failures = append(failures, m.Unmap())
	}
	if len(k.maps) > 0 {
		holders.Add(-1)
	}
	k.index, k.maps, k.byNumber, k.mapped, k.found = slotTable{}, nil, nil, 0, k.found[:0]
	return errors.Join(failures...)
}

func (k *Kept) page(s slot) []byte {
	if s == 0 || s&slotMissing != 0 {
		return nil
	}
	return k.byNumber[s.number()-1].memory[s.place()*state.PageBytes:][:state.PageBytes:state.PageBytes]
}

func (k *Kept) markReused(f state.Frame, s slot) {
	k.index.set(f, s|slotReused)
	k.byNumber[s.number()-1].reuses++
}

// slotIn returns the slot of the i-th frame of a mapping, or 0 if that frame was forgotten or is mapped elsewhere by now.
func (k *Kept) slotIn(m *keptMapping, i int) slot {
	if s := k.index.get(m.frames[i]); s.number() == m.number && s.place() == i {
		return s
	}
	return 0
}

// add maps up to Batch frames, and keeps the slice.
func (k *Kept) add(frames []state.Frame, since time.Time) (*keptMapping, error) {
	mapping, err := k.get(frames)
	if err != nil {
		return nil, err
	}
	if len(k.maps) == 0 {
		holders.Add(1)
	}
	free := slices.Index(k.byNumber, nil)
	if free < 0 {
		free, k.byNumber = len(k.byNumber), append(k.byNumber, nil)
	}
	m := &keptMapping{Mapping: *mapping, number: free + 1, frames: frames, since: since}
	k.byNumber[free], k.maps, k.mapped = m, append(k.maps, m), k.mapped+len(frames)
	for i, f := range frames {
		s := newSlot(m.number, i)
		if m.missing[i] {
			s |= slotMissing
		}
		k.index.set(f, s)
	}
	return m, nil
}

// remove unmaps one mapping.
func (k *Kept) remove(m *keptMapping) error {
	for i, f := range m.frames {
		if k.slotIn(m, i) != 0 {
			k.index.delete(f)
		}
	}
	k.byNumber[m.number-1] = nil
	i := slices.Index(k.maps, m)
	k.maps, k.mapped, k.found = slices.Delete(k.maps, i, i+1), k.mapped-len(m.frames), k.found[:0]
	if len(k.maps) == 0 {
		holders.Add(-1)
	}
	return m.Unmap()
}
