package mirror

import (
	"time"

	"holdfast/engine/model"
)

// With a Config.Window, the resyncs of all VMs share the link to a peer. The node asks each mirror for its Demand, and answers with Allow.
//
// All amounts are in sectors. A copy counts at least Window / CopyDepth, because even a single block takes a message and a flush.

// Demand is what a mirror has, and wants, of the window to its partner.
type Demand struct {
	// InFlight is what it has, also for the repair of an extent. Guests wait for that, so it does not wait for the window.
	InFlight int64
	// Wants is the most that its resync could keep in flight; 0: it has none, or none that copies extents. It exceeds the
	// window only if that has no room for two extents, of which one is read while the other travels.
	Wants int64
}

// pace is a mirror's share of the window.
type pace struct {
	allowed  int64
	inFlight int64
	// useful is what the disks and the link have been seen to carry in time. It begins with one extent, so that a VM whose disk is slow or
	// stalled leaves the window to others.
	useful int64
	// fastest is the shortest time that a copy of this resync has taken; 0: there was none.
	fastest time.Duration
	copied  int64 // in the life of the mirror
}

// cost returns what a copy of some parts of an extent counts.
func (c *Config) cost(parts model.Parts) int64 {
	sectors := int64(c.ExtentSectors)
	if len(parts) > 0 {
		sectors = max(parts.Sectors(), c.leastCost())
	}
	return min(sectors, c.Window) // an extent that is larger than the window travels alone
}

func (c *Config) leastCost() int64 { return min(c.Window/int64(c.CopyDepth), int64(c.ExtentSectors)) }

func (p *Primary) copying() bool {
	return p.resync.target != 0 && p.targetState() == Copying && !p.localFailed && !p.remoteFailed
}

// Demand returns the present one.
func (p *Primary) Demand() Demand {
	r := &p.resync
	d := Demand{InFlight: r.pace.inFlight}
	if p.cfg.Window > 0 && p.copying() {
		left, _ := p.Work()
		d.Wants = max(min(r.pace.useful, left), p.cfg.cost(nil))
	}
	return d
}

// Work returns how much the present resync has left to copy, and how much all resyncs of this mirror have copied.
func (p *Primary) Work() (left, copied int64) {
	r, m := &p.resync, &p.missed
	switch {
	case !p.copying():
	case p.copiesBlocks():
		whole := int64(m.whole.Len())
		partial := max(int64(r.dirty.Len())-whole, 0)
		left = whole*p.cfg.cost(nil) + max(int64(m.blocks.Len())*int64(m.blockSectors), partial*p.cfg.leastCost())
	default:
		left = int64(r.dirty.Len()) * p.cfg.cost(nil)
	}
	return left, r.pace.copied
}

// Allow lets the resync keep so much in flight from now on, and reports whether that is more than before. Copies that are under way go on.
func (p *Primary) Allow(now model.Time, sectors int64, out *model.Effects) (more bool) {
	more = sectors > p.resync.pace.allowed
	if p.resync.pace.allowed = sectors; more {
		p.pump(now, out)
	}
	return more
}

// hasRoom reports whether one more copy of some cost may begin.
func (p *Primary) hasRoom(cost int64) bool {
	r := &p.resync
	if p.cfg.Window > 0 {
		return r.pace.inFlight+cost <= r.pace.allowed
	}
	n := len(p.ops.order)
	busy := n > 1 || n == 1 && p.ops.at(0).kind != opStable
	return !busy || r.active == 0 // the guest comes first
}

// longestRoundTrip is that of a link around the world. A copy that takes longer waits for a slow disk, and leaves the window to others.
const longestRoundTrip = 300 * time.Millisecond

// adapt follows a copy that is complete. Like TCP's window, what is useful doubles with each round trip until copies are late.
// Only the time beyond that of the fastest one counts: the rest is the link's round trip, and a long one needs more in flight.
func (p *Primary) adapt(cost int64) {
	pace, least := &p.resync.pace, p.cfg.cost(nil)
	took := p.resync.took
	if pace.fastest == 0 || took < pace.fastest {
		pace.fastest = took
	}
	switch queued := took - min(pace.fastest, longestRoundTrip); {
	case queued < p.cfg.Resend/2:
		pace.useful = min(max(pace.useful, least)+cost, max(p.cfg.Window, 2*least))
	case queued > p.cfg.Resend:
		pace.useful /= 2
	}
}
