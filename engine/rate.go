package engine

import (
	"time"

	"holdfast/engine/model"
)

// rate is what EventHeartbeatInterval has made of Config.Timing, which itself never changes.
//
// Members change their rates at different times, and those of an earlier release never do. So each heartbeat announces its sender's
// interval, and the receiver waits in proportion to the longer one of that and its own. A member that slows down announces so at the
// old rate first. No timeout is therefore shorter than the sender can meet, whatever the members disagree on.
type rate struct {
	interval time.Duration // 0: Timing.Heartbeat
	// Heartbeats are at most earlier apart until earlierUntil.
	earlier      time.Duration
	earlierUntil model.Time
}

// minInterval is the shortest interval of heartbeats that can be set at run time.
const minInterval = time.Millisecond

// intervalOf returns the interval that an event or a heartbeat means by a number of microseconds; 0: Timing.Heartbeat.
func (n *Node) intervalOf(microseconds uint32) time.Duration {
	interval := max(time.Duration(microseconds)*time.Microsecond, minInterval)
	if microseconds == 0 || interval >= n.cfg.Timing.Heartbeat {
		return 0
	}
	return interval
}

// scale returns what becomes of a configured time when heartbeats have an interval that intervalOf returned.
func (n *Node) scale(d, interval time.Duration) time.Duration {
	if interval == 0 {
		return d
	}
	return d * (interval / time.Microsecond) / (n.cfg.Timing.Heartbeat / time.Microsecond)
}

// setInterval takes an EventHeartbeatInterval. PromoteWait stays: it gives a live primary time for a decision of the pool, which takes
// no less, and a secondary skips it when nobody hears the primary.
func (n *Node) setInterval(microseconds uint32) {
	// A peer that misses all announcements for this long would have suspected this node anyway.
	announced := n.now.Add(time.Duration(n.cfg.Timing.Far) * n.suspectAfter())
	n.rate = rate{interval: n.intervalOf(microseconds), earlier: n.beatEvery(), earlierUntil: max(n.rate.earlierUntil, announced)}
	n.heartbeatAt, n.detectAt = n.now, n.now
}

// beatEvery returns the time between this node's heartbeats.
func (n *Node) beatEvery() time.Duration {
	every := n.scale(n.cfg.Timing.Heartbeat, n.rate.interval)
	if n.now < n.rate.earlierUntil {
		return min(every, n.rate.earlier)
	}
	return every
}

// suspectAfter returns the shortest silence for which this node suspects anybody.
func (n *Node) suspectAfter() time.Duration {
	return n.scale(n.cfg.Timing.SuspectAfter, n.rate.interval)
}

// takeInterval sets a link's timeout from a heartbeat. It stays until the next one, so that a change of this node's own rate neither
// ends a silence early nor revives a link that is down.
func (n *Node) takeInterval(w *link, m *model.Message) {
	w.interval = n.intervalOf(uint32(m.Gen))
	w.timeout = max(n.scale(n.cfg.Timing.SuspectAfter, w.interval), n.suspectAfter())
}

// timeout returns the silence after which a link counts as down, if its peer sends a heartbeat in every interval.
func (n *Node) timeout(w *link) time.Duration {
	if w.timeout == 0 {
		return n.cfg.Timing.SuspectAfter
	}
	return w.timeout
}

// Timeout returns the Silence after which a member that votes or shares a VM with this one is suspected. That is Timing.SuspectAfter,
// unless both have had an EventHeartbeatInterval.
func (n *Node) Timeout(id model.NodeID) time.Duration {
	links := &n.peers[id].links
	newest := &links[0]
	for l := range links {
		if links[l].heardAt > newest.heardAt {
			newest = &links[l]
		}
	}
	return n.timeout(newest)
}
