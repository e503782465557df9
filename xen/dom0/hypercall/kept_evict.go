package hypercall

import (
	"cmp"
	"errors"
	"slices"
	"sync/atomic"
	"time"

	"holdfast/xen/hypervisor/state"
)

const (
	// mostMaps bounds the mappings of one domain, and processMaps those of all: half of the 65,530 that Linux gives a process.
	mostMaps    = 1024
	processMaps = 32 << 10

	// renewAfter is the age at which a mapping is replaced by one of the pages that were used again. That makes room when the
	// working set moves. It also limits how long a page stays referenced that the domain has given up without any sign.
	renewAfter = time.Minute
)

// holders counts the caches of this process that have mappings. They share processMaps equally.
var holders atomic.Int32

func mapsLimit() int { return min(mostMaps, processMaps/max(int(holders.Load()), 1)) }

// Tidy brings the cache within its limits, and renews up to Batch pages of old mappings. Call it while no suspended guest waits,
// so that Map has nothing to unmap. Pages that were returned before may be gone.
func (k *Kept) Tidy() error {
	if err := k.shrink(); err != nil {
		return err
	}
	return k.renew()
}

// shrink merges mappings while there are too many, and evicts while that does not help or there are too many pages.
func (k *Kept) shrink() error {
	for k.full() || len(k.maps) > mapsLimit() {
		var err error
		if small := k.mergeable(); len(small) > 1 {
			err = k.replace(small, false)
		} else {
			err = k.remove(slices.MinFunc(k.maps, byUse))
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// full reports whether there are too many pages, or they are too scattered.
func (k *Kept) full() bool { return k.mapped > k.most || len(k.index.leaves) > mostLeaves }

// byUse orders mappings by the share of their pages that were used again. Of equal ones the newer comes first, so that a scan of
// more memory than fits does not displace what it will come back to.
func byUse(a, b *keptMapping) int {
	return cmp.Or(cmp.Compare(a.reuses*len(b.frames), b.reuses*len(a.frames)), b.since.Compare(a.since))
}

func bySize(a, b *keptMapping) int { return cmp.Compare(len(a.frames), len(b.frames)) }

func byAge(a, b *keptMapping) int { return a.since.Compare(b.since) }

// mergeable returns the smallest mappings, or none if pages have to go anyway.
func (k *Kept) mergeable() []*keptMapping {
	if k.full() {
		return nil
	}
	return oneBatch(slices.SortedFunc(slices.Values(k.maps), bySize))
}

// oneBatch returns as many of the first mappings as fit into one.
func oneBatch(maps []*keptMapping) []*keptMapping {
	pages := 0
	for i, m := range maps {
		if pages += len(m.frames); pages > Batch {
			return maps[:i]
		}
	}
	return maps
}

// renew replaces the oldest mapping if it is due. Those past half of that age join it, or small ones would stay apart for ever.
func (k *Kept) renew() error {
	now := k.now()
	if len(k.maps) == 0 || now.Sub(slices.MinFunc(k.maps, byAge).since) < renewAfter {
		return nil
	}
	old := slices.DeleteFunc(slices.Clone(k.maps), func(m *keptMapping) bool { return now.Sub(m.since) < renewAfter/2 })
	slices.SortFunc(old, byAge)
	return k.replace(oneBatch(old), true)
}

// replace moves the pages of some mappings into a new one. A renewal takes only those that were used again, and starts their
// record afresh; a merge keeps both age and usage.
//
// The guest may be running. The new mapping is made first, because Xen can reclaim a zeroed page of a populate-on-demand guest
// as soon as nothing refers to it.
func (k *Kept) replace(old []*keptMapping, renewal bool) error {
	var frames []state.Frame
	var reused []bool
	for _, m := range old {
		for i, f := range m.frames {
			if s := k.slotIn(m, i); k.page(s) != nil && (s&slotReused != 0 || !renewal) {
				frames, reused = append(frames, f), append(reused, s&slotReused != 0 && !renewal)
			}
		}
	}
	since := slices.MinFunc(old, byAge).since
	if renewal {
		since = k.now()
	}
	if len(frames) > 0 {
		m, err := k.add(frames, since)
		if err != nil {
			return err
		}
		for i, f := range frames {
			if m.Page(i) == nil {
				k.index.delete(f) // the guest has just given it up, and may have it back by the next Map
			} else if reused[i] {
				k.markReused(f, k.index.get(f))
			}
		}
	}
	var failures []error
	for _, m := range old {
		failures = append(failures, k.remove(m))
	}
	return errors.Join(failures...)
}
