package guestnet

import "time"

const (
	// paceFactor is the time between a stream's barriers, as a multiple of what a mark takes. A whole barrier takes about ten times
	// as much of this host's CPU as its mark. With half of this factor a guest that shares the CPU does not fill its window.
	paceFactor = 64
	// longestPace stays well below TCP's shortest retransmission timeout, 200 ms.
	longestPace = 50 * time.Millisecond
)

// pacer spaces the barriers of a stream. Back to back they would keep a CPU busy on both hosts, each for a few packets. If the guest
// shares that CPU, it then never fills its congestion window, so TCP does not open the window, and keeps its packets small.
//
// The unit is the time of a mark, not that of a barrier: a distant secondary makes barriers slow, but no more expensive.
type pacer struct {
	cost     time.Duration // of a mark that nothing has delayed
	markedAt time.Time
	timer    *time.Timer
}

// marked notes that a mark, which was asked for at began, is set.
func (p *pacer) marked(began time.Time) {
	p.markedAt = time.Now()
	// The cost falls at once and rises slowly, because a mark now and then waits for a lock of the kernel or for the CPU.
	if took := p.markedAt.Sub(began); p.cost == 0 {
		p.cost = took
	} else {
		p.cost = min(took, p.cost+p.cost/16)
	}
}

// cancel forgets the report that waits, because a mark is about to cover its output.
func (p *pacer) cancel() {
	if p.timer != nil {
		p.timer.Stop()
	}
}

// after calls report when the next barrier of a stream is due: at once, or later in another goroutine.
func (p *pacer) after(report func()) {
	if wait := min(paceFactor*p.cost, longestPace) - time.Since(p.markedAt); wait > 0 {
		p.timer = time.AfterFunc(wait, report)
	} else {
		report()
	}
}
