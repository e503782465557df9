package guest

import (
	"cmp"
	"math"
	"time"

	"holdfast/engine/model"
)

// A guest that was asked to shut down takes as long as it needs (R13). It is powered off only at the earliest of these deadlines:
//
//	the operator's   the timeout of the command, or else the VM's shutdown-timeout, if there is one
//	a power-down's   because the battery does not wait
//	its host's       because systemd does not wait when the host shuts down
//
// The last two count from when they first apply, which may be long after the guest was asked. All of them follow from the pool's log,
// so the next daemon finds them again, and lets them count anew.

const (
	// NoShutdownLimit is the time of a guest that is never powered off. It is the most that a ShutdownTime can say, so an earlier
	// release waits too.
	NoShutdownLimit = math.MaxUint32 * time.Second

	// UrgentShutdown is the time of a guest without a timeout when its host is about to go off, and LongestUrgentShutdown the most
	// that a shutdown-timeout allows then.
	UrgentShutdown        = time.Minute
	LongestUrgentShutdown = 15 * time.Minute

	// overdueAfter is when a shutdown without a deadline is reported. systemd allows one service 90 s, and Windows installs updates.
	overdueAfter        = 2 * time.Minute
	windowsOverdueAfter = 20 * time.Minute
)

// shutdownTimer has the times of an instance's shutdown. Each is zero until it applies.
type shutdownTimer struct {
	began time.Time // the engine has ordered the shutdown

	timeoutFrom      time.Time // the guest was asked, or the operator has given it a new time
	powerDownFrom    time.Time
	hostShutdownFrom time.Time

	deadline time.Time // as the engine was told
}

// ShuttingDown reports whether a stop or a move waits for the VM's guest on this host.
func (v *VM) ShuttingDown() bool {
	i := v.running()
	return i != nil && !i.timer.began.IsZero()
}

// ShutdownOverdue reports whether that takes unusually long, and no deadline will end it.
func (v *VM) ShutdownOverdue() bool {
	if !v.ShuttingDown() || !v.instance.timer.deadline.IsZero() {
		return false
	}
	usual := overdueAfter
	if v.instance.viridian.Enabled {
		usual = windowsOverdueAfter
	}
	return time.Since(v.instance.timer.began) >= usual
}

// CutShutdownShort powers off a guest that is shutting down. Whatever waits for its end goes on.
func (v *VM) CutShutdownShort() {
	if v.ShuttingDown() {
		v.instance.cutShort = true
		v.applyShutdownTime()
	}
}

// ExpectShutdown says that this host is about to shut down, which the pool's log may be unable to record. It concerns the guests that
// have to end in any case: those that are shutting down, and all on a host in maintenance.
func (h *Host) ExpectShutdown() {
	n := h.cfg.Node
	inMaintenance := n.Members().Maintenance.Has(n.Self())
	for _, v := range h.All() {
		if i := v.running(); i != nil && (inMaintenance || v.ShuttingDown()) {
			i.endsWithHost = true
		}
	}
}

// CancelShutdown takes ExpectShutdown back.
func (h *Host) CancelShutdown() {
	for _, v := range h.All() {
		if i := v.running(); i != nil {
			i.endsWithHost = false
		}
	}
}

// restartTimeout lets the operator's timeout count from now.
func (v *VM) restartTimeout() {
	if v.ShuttingDown() && v.instance.shuttingDown {
		v.instance.timer.timeoutFrom = time.Now()
		v.applyShutdownTime()
	}
}

// applyShutdownTime tells the engine how much time a guest that is shutting down has left, if its deadline has changed.
func (v *VM) applyShutdownTime() {
	if !v.ShuttingDown() {
		return
	}
	timer, deadline := &v.instance.timer, v.instance.updateDeadline()
	if deadline.Equal(timer.deadline) {
		return
	}
	timer.deadline = deadline
	left := NoShutdownLimit
	if !deadline.IsZero() {
		left = max(0, time.Until(deadline))
	}
	v.env.Later(model.Event{Kind: model.EventShutdownTime, Count: uint32((left + time.Second - 1) / time.Second)})
}

// updateDeadline notes which deadlines apply now, and returns the earliest, or the zero time.
func (i *instance) updateDeadline() (deadline time.Time) {
	v, timer := i.vm, &i.timer
	if i.cutShort {
		return timer.began
	}
	timeout := v.shutdownTimeout()
	powerDownLimit, poweringDown := v.cfg.PowerDownLimit(v.ID())
	timer.powerDownFrom = applyingSince(timer.powerDownFrom, poweringDown)
	timer.hostShutdownFrom = applyingSince(timer.hostShutdownFrom, i.endsWithHost || v.cfg.EndsWithHost(v.ID()))

	// The operator's timeout runs beside the host's deadline, so that need only cap it.
	hostLimit := UrgentShutdown
	if timeout != NoShutdownLimit || i.viridian.Enabled {
		hostLimit = LongestUrgentShutdown
	}
	consider := func(from time.Time, limit time.Duration) {
		applies := !from.IsZero() && limit != NoShutdownLimit
		if end := from.Add(limit); applies && (deadline.IsZero() || end.Before(deadline)) {
			deadline = end
		}
	}
	consider(timer.timeoutFrom, timeout)
	consider(timer.powerDownFrom, powerDownLimit)
	consider(timer.hostShutdownFrom, hostLimit)
	return deadline
}

// applyingSince returns since when a condition has held, given the previous result, or the zero time.
func applyingSince(previous time.Time, holds bool) time.Time {
	if !holds {
		return time.Time{}
	}
	return cmp.Or(previous, time.Now())
}

// shutdownTimeout returns the time that the operator allows the guest, or NoShutdownLimit.
func (v *VM) shutdownTimeout() time.Duration {
	var stop ShutdownTime
	wasStopped := v.env.Config().Off || v.instance.stoppedIn.Load() != 0 // a start may have followed
	if wasStopped && v.env.Node.Read(ShutdownTimeKey(v.ID()), &stop) && stop.Seconds != nil {
		if ofStop := time.Duration(*stop.Seconds) * time.Second; ofStop != NoShutdownLimit {
			return ofStop
		}
	}
	return cmp.Or(v.cfg.ShutdownTimeout(v.ID()), NoShutdownLimit)
}

// PowerCut says how long ago a guest was powered off during its shutdown. See State for ShutdownFailed.
type PowerCut struct {
	Ago            time.Duration `json:"ago"`
	ShutdownFailed bool          `json:"shutdownFailed,omitempty"`
}

// ForcedOff returns when this daemon last powered off the guest of each VM that had not shut down, by the VM's name.
func (h *Host) ForcedOff() map[string]PowerCut {
	cuts := map[string]PowerCut{}
	for _, v := range h.All() {
		if !v.forcedOffAt.IsZero() {
			cuts[v.env.Name] = PowerCut{Ago: time.Since(v.forcedOffAt), ShutdownFailed: v.shutdownFailed}
		}
	}
	return cuts
}
