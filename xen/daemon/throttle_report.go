package daemon

import (
	"errors"
	"time"

	"holdfast/engine/model"
	"holdfast/xen/replica"
)

// throttleReport is what operators have been told about a guest's checkpoints. It belongs to the loop.
type throttleReport struct {
	paused     time.Duration // of the throttle's total, what the metrics have
	pausedAt   time.Time     // when that last rose; zero: the guest does not count as throttled
	overflowAt time.Time     // when a checkpoint last did not fit on this host
	overflows  repeats
}

// throttledFor is how long a guest counts as throttled after its last pause, so that a bursty one does not flood the events.
const throttledFor = 30 * time.Second

// tendThrottle brings events and metrics up to date with the throttle. It is called with each glance.
func (v *vm) tendThrottle() {
	d, name, i := v.d, v.definition.Name, v.instance
	if i == nil {
		d.measures.throttled(name, false, 0)
		return
	}
	r, host := &i.report, d.memberName(d.cfg.Engine.ID)
	more := time.Duration(i.source.throttle.paused.Load()) - r.paused
	switch r.paused += more; {
	case more > 0:
		if r.pausedAt.IsZero() {
			d.operators.say(warning, "throttled", name, host,
				"%s is throttled: it changes its memory faster than checkpoints can carry it. A faster link between the hosts, or more memory for checkpoints on both, lets it run faster.", name)
		}
		r.pausedAt = time.Now()
	case !r.pausedAt.IsZero() && time.Since(r.pausedAt) > throttledFor:
		r.pausedAt = time.Time{}
		d.operators.say(detail, "unthrottled", name, host, "%s is no longer throttled.", name)
	}
	d.measures.throttled(name, !r.pausedAt.IsZero(), more)
}

// overflowed tells operators if err is about a checkpoint that did not fit on this host.
func (i *instance) overflowed(err error) {
	if !errors.Is(err, replica.ErrTooLarge) {
		return
	}
	d, name := i.v.d, i.v.definition.Name
	host := d.memberName(d.cfg.Engine.ID)
	d.measures.overflowed(name)
	if i.report.overflowAt = time.Now(); i.report.overflows.due("") {
		d.operators.say(warning, "checkpoint-too-large", name, host,
			"A checkpoint of %s did not fit into the memory for checkpoints on %s, so it has one copy until its memory is resynced. If that happens again: %s.", name, host, memoryAdvice)
	}
}

// checkpointNote returns what status says about the checkpoints of a guest that runs here, if anything.
func (d *Daemon) checkpointNote(id model.VMID, redundant bool) string {
	v := d.vms[id]
	if v == nil || v.instance == nil {
		return ""
	}
	switch r := &v.instance.report; {
	case !redundant && time.Since(r.overflowAt) < throttledFor:
		return "a checkpoint did not fit into dom0's memory: holdfast events"
	case r.pausedAt.IsZero():
		return ""
	case redundant:
		return "throttled: it changes its memory faster than checkpoints can carry it"
	}
	return "throttled, so that the copy of its memory can finish"
}

// repeats keeps an error that occurs again and again from flooding the events.
type repeats struct {
	text string
	at   time.Time
}

// repeatAfter is how long the same error is not reported again.
const repeatAfter = 10 * time.Minute

// due reports whether an error with this text is to be reported now.
func (r *repeats) due(text string) bool {
	if text == r.text && time.Since(r.at) < repeatAfter {
		return false
	}
	*r = repeats{text, time.Now()}
	return true
}

// throttled counts a guest's pauses. A VM that was never throttled here has no series.
func (m *measures) throttled(vm string, now bool, paused time.Duration) {
	gauge := labelled("holdfast_vm_throttled", m.pool, "vm", vm)
	if !now {
		m.set.UnregisterMetric(gauge)
		return
	}
	m.set.GetOrCreateGauge(gauge, nil).Set(1)
	m.set.GetOrCreateFloatCounter(labelled("holdfast_vm_throttled_seconds_total", m.pool, "vm", vm)).Add(paused.Seconds())
}

// overflowed counts a checkpoint that did not fit on this host.
func (m *measures) overflowed(vm string) {
	m.set.GetOrCreateCounter(labelled("holdfast_vm_checkpoint_overflows_total", m.pool, "vm", vm)).Inc()
}

// measureBudget has the metrics show the host's checkpoint memory.
func (d *Daemon) measureBudget() {
	for n, name := range []string{"holdfast_checkpoint_memory_limit_bytes", "holdfast_checkpoint_memory_used_bytes", "holdfast_checkpoint_memory_peak_bytes"} {
		d.measures.set.NewGauge(labelled(name, d.measures.pool), func() float64 {
			limit, used, peak := d.budget.Usage()
			return float64([]int64{limit, used, peak}[n])
		})
	}
}
