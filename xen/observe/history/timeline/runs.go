package timeline

import (
	"slices"
	"time"

	"holdfast/engine/model"
)

// heartbeatSlack is how long a member may have lived after the last heartbeat that another one had from it.
const heartbeatSlack = time.Second

// clockSlack is by how much the members' ideas of the pool's time may differ.
const clockSlack = 2 * time.Second

// run is one run of a member's daemon.
type run struct {
	Run
	writer  string
	began   time.Time
	entries []Entry

	// until is the last time at which it is known to have been alive, or never while nothing suggests its end. By gone it had
	// certainly ended. That is never for a member that is only known to be silent.
	until, gone time.Time
	next        *run // nil: none is known
	left        bool // its member has left the pool without a failure
	plan        Plan // for its end
	restored    bool // its machine's system disk was replaced before it began
}

// silence is a Silence from its entry to the one that ends or replaces it.
type silence struct {
	Silence
	span
	observer *run
	overAt   time.Time // when its observer next heard the member itself; zero: never
}

// findSilences returns those of all observers, by the member that they are about. An entry that ends one has an empty span.
func findSilences(all []*run) map[model.NodeID][]*silence {
	found := map[model.NodeID][]*silence{}
	var lists []Entry
	for _, r := range all {
		open, unheard := map[model.NodeID]*silence{}, map[model.NodeID][]*silence{}
		for _, e := range r.entries {
			if e.Pool != nil {
				lists = append(lists, e)
			}
			if e.Silence == nil {
				continue
			}
			s := &silence{Silence: *e.Silence, span: span{e.At, never}, observer: r}
			if before := open[s.Member]; before != nil {
				before.end = later(before.start, e.At)
			}
			if open[s.Member] = s; s.Over || s.Left {
				s.end = e.At
				delete(open, s.Member)
			}
			found[s.Member] = append(found[s.Member], s)
			if !s.Over {
				unheard[s.Member] = append(unheard[s.Member], s)
			} else if !s.Relayed {
				for _, before := range unheard[s.Member] {
					before.overAt = e.At
				}
				delete(unheard, s.Member)
			}
		}
	}
	// A member that was lost and is no longer listed has left. One that was never seen may be about to join.
	for id, silences := range found {
		for _, e := range lists {
			wasLost := func(s *silence) bool { return s.lasts() && !s.Seen.IsZero() && s.start.Before(e.At) }
			if !e.Pool.Members.Has(id) && slices.ContainsFunc(silences, wasLost) {
				found[id] = append(found[id], &silence{Silence: Silence{Member: id, Left: true}, span: span{e.At, e.At}})
			}
		}
	}
	return found
}

// findEnds settles when each run of one member ended.
func findEnds(runs, all []*run, silences map[model.NodeID][]*silence) {
	for i, r := range runs {
		window := span{r.began, never}
		if i+1 < len(runs) {
			r.next = runs[i+1]
			window.end = r.next.began
		}
		r.findEnd(window, all, silences[r.Member])
	}
}

// findEnd weighs the evidence from the time between the beginning of the run and that of the next one.
func (r *run) findEnd(window span, all []*run, silences []*silence) {
	within := func(at time.Time) bool { return !at.Before(window.start) && at.Before(window.end) }
	// What others have heard just before the next run began may have come from that one.
	isSign := func(at time.Time) bool { return within(at) && at.Add(clockSlack).Before(window.end) }
	alive := r.lastSign(all, isSign)
	for _, s := range silences {
		if s.Over && !s.Relayed && isSign(s.start) {
			alive = later(alive, s.start)
		}
		if isSign(s.Seen) || s.Exact && within(s.Seen) {
			alive = later(alive, s.Seen)
		}
	}
	var silent, exact bool
	left := never
	for _, s := range silences {
		switch {
		case s.Left && within(s.start):
			left = earlier(left, s.start)
		case s.Over || s.Left || !within(s.start) || isSign(s.overAt) || s.start.Before(alive.Add(-heartbeatSlack)):
		default: // nothing was heard of it afterwards
			refuted := !s.lasts() && s.start.Before(alive) // an observer that has no link to it hears only through others that it is back
			silent, exact = silent || !s.Relayed && !refuted, exact || s.Exact
			if r.plan == "" && s.Exact {
				r.plan = s.Plan
			}
		}
	}
	if r.next != nil {
		p := r.next.Previous
		r.next.restored = p == nil || p.Writer != r.writer || alive.Sub(p.At) > PulseInterval+heartbeatSlack
	}
	silent = silent || exact && (left.Before(never) || r.next == nil && r.wasRelieved(all)) // far members may not have missed it yet
	switch {
	case !silent && left.Before(never):
		r.until, r.gone, r.left = later(alive, left), later(alive, left), true
	case r.next != nil && (exact || !r.next.restored && r.next.Boot == r.Boot): // the very last pulse outlasts all but the machine
		r.until, r.gone = alive, alive
	case r.next != nil && !r.next.restored:
		r.until, r.gone = alive, later(alive, earlier(alive.Add(PulseInterval), window.end))
	case r.next != nil:
		r.until, r.gone = alive, later(alive, window.end)
	case silent:
		r.until, r.gone = alive, later(alive, left)
	default:
		r.until, r.gone = never, never
	}
}

// wasRelieved reports whether another host has taken over a VM that the run served at its last entry. If it were alive and in contact
// with anybody, it would have said since that it does not.
func (r *run) wasRelieved(all []*run) bool {
	last := map[Identity]*VM{}
	for _, e := range r.entries {
		if e.VM != nil {
			last[e.VM.Identity] = e.VM
		}
	}
	relieves := func(e Entry) bool {
		if e.VM == nil || last[e.VM.Identity] == nil {
			return false
		}
		own := last[e.VM.Identity]
		return own.Serving && e.VM.Gen > own.Gen && e.VM.Primary != r.Member
	}
	return slices.ContainsFunc(all, func(other *run) bool { return slices.ContainsFunc(other.entries, relieves) })
}

// lastSign returns the time of the run's last entry, or of the last pulse that proves it alive. It also notes the run's plan.
func (r *run) lastSign(all []*run, within func(time.Time) bool) time.Time {
	alive := r.began
	for _, e := range r.entries {
		if alive = later(alive, e.At); e.Plan != nil {
			r.plan = *e.Plan
		}
	}
	for _, other := range all {
		if p := other.Previous; p != nil && (p.Writer == r.writer || p.Heard.Has(r.Member) && within(p.At)) {
			alive = later(alive, p.At)
		}
	}
	return alive
}

// ended reports whether the run has ended, or has fallen silent.
func (r *run) ended() bool { return r.until.Before(never) }

// absence is the time from the end of a run to the next one.
func (r *run) absence() span {
	if r.next == nil {
		return span{r.until, r.gone}
	}
	return span{r.until, later(r.until, r.next.began)}
}

// fate says what has become of a run that has ended.
func (r *run) fate() predicate {
	switch {
	case r.plan == Drill:
		return drilled
	case r.next == nil:
		return unreachable
	case r.next.Boot == r.Boot:
		return daemonStopped
	}
	return wentDown
}
