package guest

import "time"

const (
	// A guest is slow when its share of the unprotected speed, averaged over about slowWindow, is below slowShare. The advice in the
	// status names that share.
	slowShare  = 0.5
	slowWindow = time.Minute
	// slowHold is how long it then counts as slow, so that the advice does not come and go with each job.
	slowHold = 10 * time.Minute
)

// slowdown tells whether level ft has slowed a guest down for longer than a burst. The zero value is a guest at full speed.
type slowdown struct {
	lost      float64 // the exponential moving average of the share that the guest loses
	sampledAt time.Time
	slowAt    time.Time
}

// sample takes a checkpoint.Status.SpeedShare for the time since the last call. A share of 0 leaves that time out.
func (s *slowdown) sample(share float64) {
	now := time.Now()
	if share > 0 && !s.sampledAt.IsZero() {
		weight := min(now.Sub(s.sampledAt).Seconds()/slowWindow.Seconds(), 1)
		if s.lost += weight * (1 - share - s.lost); 1-s.lost < slowShare {
			s.slowAt = now
		}
	}
	s.sampledAt = now
}

func (s *slowdown) slow() bool { return !s.slowAt.IsZero() && time.Since(s.slowAt) < slowHold }

// pollSlowdown follows the guest's speed at level ft. A first copy does not count: it throttles the guest, but it ends.
func (i *instance) pollSlowdown(ft bool) {
	if !ft {
		i.slowdown = slowdown{}
	} else if s := i.source.Status(); s.Copying {
		i.slowdown.sample(0)
	} else {
		i.slowdown.sample(s.SpeedShare)
	}
}
