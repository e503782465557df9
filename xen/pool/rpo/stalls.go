package rpo

import (
	"slices"
	"time"
)

// stalls are the periods in which the daemon did not run. The engine's clock leaves them out, so that it does not blame other
// members for them. But a write ages meanwhile, and an age that is too small would promise what the copy lacks.
type stalls struct {
	total time.Duration
	list  []stall // the oldest first
}

type stall struct {
	ended  time.Time
	length time.Duration
}

// maxStalls bounds the list. Older stalls are merged, which can only make a write seem older than it is.
const maxStalls = 64

// note takes the sum of all stalls so far.
func (s *stalls) note(total time.Duration) {
	if total == s.total {
		return
	}
	s.list, s.total = append(s.list, stall{time.Now(), total - s.total}), total
	if len(s.list) > maxStalls {
		s.list[1].length += s.list[0].length
		s.list = slices.Delete(s.list, 0, 1)
	}
}

// realAge returns how long ago something happened that is of an age by the engine's clock.
func (s *stalls) realAge(age time.Duration) time.Duration {
	for _, stall := range slices.Backward(s.list) {
		if age == 0 || time.Since(stall.ended) > age {
			break
		}
		age += stall.length
	}
	return age
}
