package daemon

import (
	"cmp"
	"errors"
	"fmt"
	"time"
)

// A guest that was taken in while it ran reaches the mirror through its own device. If that leads past the mirror, the guest's writes are on that device
// alone, so it is taken in again:
//
//	remirror ─► Below ─► interrupt ─► the engine reopens the copy, all of it marked ─► the pool drops the other copy ─► stepIn

const (
	// mostStepIns is how often in a row it may fail to lead a guest to its mirrored disk before the guest is booted on it.
	mostStepIns = 3
	// stepInDelay is the pause after each failure.
	stepInDelay = 500 * time.Millisecond
)

// remirror takes in again a running guest that writes past its mirror.
func (s *storage) remirror() {
	way, disks := s.v.d.cfg.Disks.Way, s.disks
	s.led, s.grew = nil, true // most often its volume was extended
	s.opener.add(func() {
		s.place.Beside, s.attached.below = true, nil
		for i, d := range disks {
			if d.own == "" || !way.Stepped(d.name) {
				continue
			}
			data, err := way.Below(d.name, d.own)
			s.v.failed("find the data of the changed volume", err)
			s.attached.below = errors.Join(s.attached.below, err)
			s.place.Disks[i].Path = cmp.Or(data, s.place.Disks[i].Path)
		}
	})
	s.v.instance.interrupt()
}

// steppedIn takes the outcome of leading the present instance to its mirrored disks.
func (s *storage) steppedIn(led []string, err error) {
	i := s.v.instance
	if i == nil {
		return
	}
	if err == nil {
		s.led, i.stepIns = led, 0
		return
	}
	s.v.failed("lead the guest to its mirrored disk", err)
	if i.stepIns++; i.stepIns < mostStepIns {
		s.remirror()
		return
	}
	i.abort(fmt.Errorf("lead it to its mirrored disk: %w", err))
}
