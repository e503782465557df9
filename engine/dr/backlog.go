package dr

import (
	"time"

	"holdfast/engine/model"
)

// throughputSpan is the time over which the stream's throughput is measured.
const throughputSpan = time.Second

// throughput counts the sectors that the target has received in the running span, and in the one before.
type throughput struct {
	since             model.Time
	current, previous uint64
}

func (t *throughput) advance(now model.Time) {
	switch age := now.Sub(t.since); {
	case age >= 2*throughputSpan:
		*t = throughput{since: now}
	case age >= throughputSpan:
		*t = throughput{since: t.since.Add(throughputSpan), previous: t.current}
	}
}

func (t *throughput) add(now model.Time, sectors uint64) {
	t.advance(now)
	t.current += sectors
}

func (s *Source) sectors(e *entry) uint64 {
	if e.whole {
		return uint64(s.cfg.ExtentSectors)
	}
	return uint64(e.io.Count)
}

// NearlyCurrent reports whether the target lacks no more than it has lately received in a second. The age of its point does not tell:
// a burst of writes is young, and may take hours.
func (s *Source) NearlyCurrent(now model.Time) bool {
	var backlog uint64
	for i := range s.queue.n {
		backlog += s.sectors(s.queue.at(i))
	}
	s.throughput.advance(now)
	return s.state == Shipping && backlog <= max(s.throughput.current, s.throughput.previous)
}
