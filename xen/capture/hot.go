package capture

import (
	"sync/atomic"
	"time"
)

// Cleaning the dirty log makes the guest fault on each page that it touches next, and a busy guest touches much the same pages in every
// short epoch. To copy a page once more costs less than that fault. So a series of small, frequent checkpoints leaves the log as it is,
// and each of them has all pages that have changed since the series began.
const (
	// mostHotPages is 3 MiB, and fewer than are ever sent ahead.
	mostHotPages = 768
	// longestSeries bounds how often a page is copied although it has not changed again.
	longestSeries = 32
	// longestHotEpoch keeps the pages of a burst out of the checkpoints of a guest that has calmed down.
	longestHotEpoch = 750 * time.Millisecond
)

// hotPages decides when a checkpoint cleans the dirty log.
type hotPages struct {
	series    int // checkpoints since the log was cleaned
	takenAt   time.Time
	throttled atomic.Bool // the pages in the log count against the guest's limit
}

// keep reports whether the checkpoint that is taken now leaves the log as it is, if it may. The log has so many pages.
func (h *hotPages) keep(may bool, pages int) bool {
	now := time.Now()
	keep := !h.throttled.Swap(false) && may && pages <= mostHotPages && h.series < longestSeries && now.Sub(h.takenAt) <= longestHotEpoch
	if h.takenAt, h.series = now, h.series+1; !keep {
		h.series = 0
	}
	return keep
}
