package checkpoint

import (
	"time"

	"holdfast/xen/hypervisor/state"
)

// hotSet decides whether a checkpoint cleans the dirty log. After a cleaning the guest faults on every page that it writes to, and a
// busy guest writes to much the same pages in every epoch. A page that stays in the log costs no fault, but each later checkpoint
// copies it, and sends it if it differs from the delta cache. So a series of checkpoints keeps the log until copying unchanged pages
// has cost as much as a cleaning would. It belongs to the VM's worker.
type hotSet struct {
	kept  int           // pages that the last checkpoint has left in the log
	waste time.Duration // spent on unchanged pages in this series
	began time.Time

	carried, fresh int // pages in the log of the last checkpoint: those that the one before had left there, and the others

	changed  int // of the pages of that checkpoint
	regions  int // that its pages lie in
	hot      int // carried pages that had changed again, when there last were some
	hotAt    time.Time
	copyCost time.Duration // to copy one page and compare it
}

const (
	// cleaningFaults is what a cleaning costs for each page that changes in every epoch. It also covers the pages that change less
	// often, and those that the guest only reads.
	cleaningFaults = 4
	// regionFaults is what it costs besides for each region of regionPages with a hot page: at the first access, Xen recomputes all
	// entries of that page table.
	regionFaults, regionPages = 8, 512
	// hotRetry is how long a guest without a hot set has every log cleaned. Only a series can show that it has got one.
	hotRetry = 2 * time.Second
	// A series ends anyway when it is seriesCleanings times as long as its cleaning costs. Before 4.19, Xen does not log writes to a page
	// that the guest has given up and taken back until the log is cleaned.
	seriesCleanings = 32
)

// keep reports whether a checkpoint leaves a log of so many pages as it is. most is how many may stay, and fault what one costs.
func (h *hotSet) keep(pages, most int, fault time.Duration) bool {
	if h.carried, h.fresh = h.kept, max(pages-h.kept, 0); h.kept == 0 {
		h.began = time.Now()
	}
	if h.fresh > 2*h.changed || h.kept == 0 && time.Since(h.hotAt) > hotRetry {
		h.hot = max(h.hot, h.fresh/2) // nothing is known about these pages
	}
	hot := min(h.hot, pages)
	h.waste += time.Duration(pages-hot) * h.copyCost
	cleaning := time.Duration(hot*cleaningFaults+min(hot, h.regions)*regionFaults) * fault
	if pages > most || h.waste >= cleaning || time.Since(h.began) > seriesCleanings*cleaning {
		h.cleaned()
		return false
	}
	h.kept = pages
	return true
}

// countRegions returns the number of regions in which sorted frames lie.
func countRegions(frames []state.Frame) (regions int) {
	for i, f := range frames {
		if i == 0 || f/regionPages != frames[i-1]/regionPages {
			regions++
		}
	}
	return regions
}

func (h *hotSet) cleaned() { h.kept, h.waste = 0, 0 }

// encoded learns from the last checkpoint: of its pages so many had changed, and it took so long to copy and encode all.
func (h *hotSet) encoded(pages, changed int, took time.Duration) {
	if pages == 0 {
		return
	}
	// The cheapest checkpoints count: the others also mapped or sent many pages, or were interrupted.
	if each := took / time.Duration(pages); h.copyCost == 0 || each < h.copyCost {
		h.copyCost = each
	} else {
		h.copyCost += h.copyCost/128 + 1
	}
	if h.changed = changed; h.carried > 0 {
		h.hot, h.hotAt = min(max(changed-h.fresh, h.hot/2), h.carried), time.Now() // one quiet epoch does not end a series
	}
	h.carried = 0
}

// keepLog is the hypervisor's question in each checkpoint: see hypervisor.Meter.
func (c *copier) keepLog(pages int, may bool) bool {
	// Unchanged pages are recognized only in the cache, and they count towards the limit of the next checkpoint.
	most := min(c.buffers.cache, hotPages(c.pageLimit(c.sender.Load())))
	if !may {
		most = -1
	}
	keep := c.hot.keep(pages, most, c.meter.dirtying().fault)
	c.meter.logRead(pages, !keep)
	return keep
}

// logCleaned notes that a log of so many pages was cleaned while the guest runs.
func (c *copier) logCleaned(pages int) {
	c.hot.cleaned()
	c.meter.logRead(pages, true)
}
