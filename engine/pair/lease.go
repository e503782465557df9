package pair

import (
	"time"

	"holdfast/engine/model"
	"holdfast/engine/planted"
)

// A lease lets output pass without a barrier for each reply. It is the only part of this package that relies on clocks (R8).
//
//	P  mark ──barrier──►  ◄──ack──  output passes ──────────────┤ the lease ends, counted from the mark
//	S                   grant ──────────────────────────────────────────┤ S may boot the VM
//
// P counts from before the grant, and S from the grant itself, so no delay of a message or a daemon can make the two overlap. Only a
// clock can: S waits a quarter longer, which covers clocks that each run up to 11 % fast or slow.
//
// There is no timer for renewals. The runner reports output before the lease ends, and that barrier asks for the next one.

// MaxLease bounds Timing.Lease.
const MaxLease = time.Minute

// LeaseWait returns how long a host must not boot a VM after it has granted a lease.
func LeaseWait(lease time.Duration) time.Duration { return lease + lease/4 }

func microseconds(d time.Duration) uint32 { return uint32(d / time.Microsecond) }

// WantLease sets the lease that barriers ask for from now on. 0 also ends the one in force.
func (p *Primary) WantLease(length time.Duration, out *model.Effects) {
	if p.wantedLease = length; length == 0 {
		p.endLease(out)
	}
}

// takeGrant follows the release for an acknowledged barrier.
func (p *Primary) takeGrant(ack *model.Message, out *model.Effects) {
	length := min(ack.Count, microseconds(p.wantedLease))
	if length == 0 {
		p.endLease(out)
		return
	}
	p.leased = true
	e := out.Add(model.EffectLease, p.vm)
	e.Node, e.Count = p.partner, length
}

func (p *Primary) endLease(out *model.Effects) {
	if p.leased && !planted.On(planted.OutputLeaseKept) {
		p.leased = false
		out.Add(model.EffectLease, p.vm)
	}
}

// Grant is Barrier, and grants the tickets and the lease that the barrier asks for, the lease up to longest. It returns the length that it
// has granted.
func (s *Secondary) Grant(m *model.Message, longest time.Duration, out *model.Effects) time.Duration {
	if !s.Acknowledges(m.Session, m.Gen) {
		s.refuse(m, out)
		return 0
	}
	length := min(m.Count, microseconds(longest))
	ack := s.ack(m, out)
	ack.Count, ack.Flags = length, m.Flags&model.FlagOn
	return time.Duration(length) * time.Microsecond
}
