package guest

import (
	"time"

	"holdfast/engine/model"
	"holdfast/xen/core/events"
	"holdfast/xen/vm/checkpoint"
)

// twinFailure is why this host has no twin of a VM.
type twinFailure struct {
	why     string // empty: a twin has taken a checkpoint since
	at      time.Time
	times   int // in a row
	retryAt time.Time
	reports events.Repeats
}

const (
	// maxTwinDelay bounds the wait before another twin is created. It doubles from a second on, because each attempt costs a domain and
	// a copy of all memory.
	maxTwinDelay = 30 * time.Second
	// A twin that does not resume is given up after maxResumeFailures, but no sooner than resumePatience after the first one. It has the
	// only copy of the guest's memory, which brief trouble with the toolstack must not cost.
	maxResumeFailures = 3
	resumePatience    = 10 * time.Second
)

// giveUpTwin destroys the twin, tells operators why, and delays the next one if that happens repeatedly.
func (v *VM) giveUpTwin(what string, err error) {
	v.transparentFailure.note(err)
	f := &v.twinFailure
	f.why, f.at = what+": "+events.Reason(err), time.Now()
	if f.times++; f.times > 1 {
		f.retryAt = time.Now().Add(min(time.Second<<min(f.times-2, 8), maxTwinDelay))
	}
	if f.reports.Due(what) {
		v.env.Say(events.TwinFailed, f.why)
	}
	v.dropTwin()
}

// twinBlocked returns the failure of its twin, if that is what keeps the VM from having a copy on this host.
func (v *VM) twinBlocked() string {
	c, f := v.env.Config(), &v.twinFailure
	if time.Since(f.at) < events.RepeatAfter && v.instance == nil && c.Level == model.LevelFT && c.Secondary != v.env.Node.Self() {
		return f.why
	}
	return ""
}

// resumeFailed takes back a twin that could not be activated, before the engine hears of that. t is nil if there was none.
func (v *VM) resumeFailed(t *twin, err error, corrupt bool) {
	if v.twin != nil { // there is another one by now
		if t != nil {
			t.remove()
		}
		return
	}
	if v.twin = t; t != nil {
		if t.failures++; t.failures == 1 {
			t.firstFailure = time.Now()
		}
	}
	if corrupt || t.failures >= maxResumeFailures && time.Since(t.firstFailure) >= resumePatience {
		v.giveUpTwin("its twin does not resume", err)
		v.env.Step(model.Event{Kind: model.EventStandbyFailed, Flags: model.FlagLost})
	}
}

// The methods below are those of checkpoint.Twin.

func (t *twin) Current() bool { return t.vm.twin == t }

// Received drops the mirrored packets from before the last time that it did so. An overlapped checkpoint is sure to contain only those
// from before the last checkpoint but one, so then it skips every other turn.
func (t *twin) Received(overlapped bool) {
	if t.dropped = !overlapped || !t.dropped; t.dropped && t.listener != nil {
		t.listener.Checkpointed()
	}
}

func (t *twin) Restored(missingFeatures []string) {
	t.vm.twinFailure = twinFailure{reports: t.vm.twinFailure.reports}
	if len(missingFeatures) > 0 {
		t.vm.env.Say(events.CPUFeaturesLost, events.List(missingFeatures))
	}
}

func (t *twin) Corrupt(what string, why error) {
	if t.vm.giveUpTwin(what, why); t.standby.HasCheckpoint() {
		t.vm.env.Step(model.Event{Kind: model.EventStandbyFailed, Flags: model.FlagLost})
	}
}

// TooLarge keeps the twin: its last checkpoint counts until the pool decides otherwise.
func (t *twin) TooLarge() {
	f := &t.vm.twinFailure
	f.why, f.at = "a checkpoint did not fit into the memory for checkpoints. "+checkpoint.MemoryAdvice, time.Now()
	checkpoint.ReportOverflow(t.vm.env, f.reports.Due(f.why))
	t.vm.env.Step(model.Event{Kind: model.EventStandbyFailed})
}
