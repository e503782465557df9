package guestnet

import (
	"math"
	"time"
)

// Latency is what output commit adds to a guest's replies. Each release counts once, with the wait of its oldest packet. Both
// values are 0 if nothing has waited.
type Latency struct{ P50, P99 time.Duration }

const (
	// The last minute is kept as latencySlots histograms, so its size does not depend on the number of releases.
	latencySlots, latencySlot = 6, 10 * time.Second
	// The buckets grow by 9 % each, from a microsecond to more than a minute.
	bucketsPerDoubling, latencyBuckets = 8, 27 * bucketsPerDoubling
)

// latencyWindow has the waits of the last minute. The zero value is empty.
type latencyWindow struct {
	slots  [latencySlots]latencyHistogram
	newest int
}

type latencyHistogram struct {
	began  time.Time
	counts [latencyBuckets]uint32
}

func (w *latencyWindow) add(now time.Time, wait time.Duration) {
	if now.Sub(w.slots[w.newest].began) >= latencySlot {
		w.newest = (w.newest + 1) % latencySlots
		w.slots[w.newest] = latencyHistogram{began: now}
	}
	bucket := math.Round(bucketsPerDoubling * math.Log2(float64(max(wait.Microseconds(), 1))))
	w.slots[w.newest].counts[min(int(bucket), latencyBuckets-1)]++
}

func (w *latencyWindow) latency(now time.Time) Latency {
	var counts [latencyBuckets]int
	total := 0
	for i := range w.slots {
		if slot := &w.slots[i]; now.Sub(slot.began) < latencySlots*latencySlot {
			for bucket, n := range slot.counts {
				counts[bucket] += int(n)
				total += int(n)
			}
		}
	}
	if total == 0 {
		return Latency{}
	}
	percentile := func(p int) time.Duration {
		bucket := 0
		for seen := counts[0]; 100*seen < p*total; seen += counts[bucket] {
			bucket++
		}
		return time.Duration(math.Round(math.Exp2(float64(bucket)/bucketsPerDoubling))) * time.Microsecond
	}
	return Latency{P50: percentile(50), P99: percentile(99)}
}

// Latency returns the added latency of the last minute, to within 5 %.
func (o *Output) Latency() Latency { return o.waits.latency(time.Now()) }
