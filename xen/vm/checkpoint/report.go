package checkpoint

import (
	"errors"
	"time"

	"holdfast/xen/core/events"
	"holdfast/xen/hypervisor"
	"holdfast/xen/vm/checkpoint/replica"
	"holdfast/xen/vm/vmenv"
)

// Status is what operators are told about a guest's checkpoints.
type Status struct {
	// SuspendTimedOut says that the guest did not suspend for its newest checkpoint.
	SuspendTimedOut bool
	// Throttled and Overflowed say that the guest was paused lately, and that a checkpoint did not fit on this host lately.
	Throttled, Overflowed bool
	// Copying says that a first copy is under way. CopyRemaining is 0 while there is no estimate.
	Copying       bool
	CopyPercent   uint32
	CopyRemaining time.Duration
	// Method is how the guest is stopped, but for single checkpoints; empty: it never was. MethodReason is a clause that says why that
	// is cooperative, or else why the newest of the Fallbacks was.
	Method       hypervisor.Method
	MethodReason string

	// The rest is what protection cost in the last minute, or since it began if that is less.

	// Pause is the median time for which a checkpoint stopped the guest; 0: there was none.
	Pause time.Duration
	// CheckpointsPerSecond counts the checkpoints that were taken.
	CheckpointsPerSecond float64
	// BytesPerSecond is what the memory stream sent, after delta encoding and compression.
	BytesPerSecond float64
	// ThrottledShare is the part of the time, from 0 to 1, for which the throttle paused the guest.
	ThrottledShare float64
	// Fallbacks counts the cooperative checkpoints of a guest whose Method is transparent.
	Fallbacks int
	// SpeedShare is the share of the last ten seconds, above 0 and up to 1, in which checkpoints did not hold the guest up; 0: it was not
	// measured. It counts pauses, throttling, dirty-log faults, CPU time lost to the daemon, and time spent idle while output is held or
	// mirroring delays the disk. It says little about the throughput that clients get. Up to five idle seconds are left out.
	SpeedShare float64
}

// report is the loop's record of a Source's troubles.
type report struct {
	suspendTimedOut bool
	paused          time.Duration // the part of the throttle's total that the metrics have
	pausedAt        time.Time     // when that last rose; zero: the guest does not count as throttled
	overflowAt      time.Time
	overflows       events.Repeats
	method          methodEvents
	speed           speed
}

// lately is how long a guest counts as throttled after its last pause, so that a bursty one does not flood the events.
const lately = 30 * time.Second

// Status returns the source's present state.
func (s *Source) Status() Status {
	r, p := &s.report, &s.copier.progress
	percent, copying := p.percent()
	status := Status{
		SuspendTimedOut: r.suspendTimedOut, Throttled: !r.pausedAt.IsZero(), Overflowed: time.Since(r.overflowAt) < lately,
		Copying: copying, CopyPercent: percent, CopyRemaining: p.remaining(), SpeedShare: r.speed.share(),
	}
	s.copier.cost.fill(&status)
	s.fillMethod(&status)
	return status
}

// Poll brings events and metrics up to date with the throttle and the method, and the stream with the state of the links.
func (s *Source) Poll() {
	s.pollLinks()
	s.reportMethod()
	r, env := &s.report, s.cfg.Env
	if total := s.copier.meter.totals.Load(); s.used && total != nil {
		r.speed.add(*total)
	} else {
		r.speed = nil
	}
	more := time.Duration(s.copier.throttle.paused.Load()) - r.paused
	switch r.paused += more; {
	case more > 0:
		if r.pausedAt.IsZero() {
			env.Say(events.Throttled)
		}
		r.pausedAt = time.Now()
		s.copier.cost.addThrottled(more)
	case !r.pausedAt.IsZero() && time.Since(r.pausedAt) > lately:
		r.pausedAt = time.Time{}
		env.Say(events.Unthrottled)
	}
	env.Metrics.Throttled(env.Name, !r.pausedAt.IsZero(), more)
}

// reportSuspend tells operators of a guest that does not suspend. Only they can find out why, and it has no second copy until it does.
func (s *Source) reportSuspend(err error) {
	s.report.suspendTimedOut = errors.Is(err, hypervisor.ErrStands) && s.copier.ctx.Err() == nil // else it is being destroyed
	if env := s.cfg.Env; s.report.suspendTimedOut {
		env.Say(events.SuspendTimeout)
	}
}

func (s *Source) reportOverflow(err error) {
	if errors.Is(err, replica.ErrTooLarge) {
		s.report.overflowAt = time.Now()
		ReportOverflow(s.cfg.Env, s.report.overflows.Due(""))
	}
}

// ReportOverflow counts a checkpoint that did not fit on this host, and tells operators if say is set.
func ReportOverflow(env *vmenv.Env, say bool) {
	if env.Metrics.Overflowed(env.Name); say {
		env.Say(events.CheckpointTooLarge, MemoryAdvice)
	}
}
