package backend

import (
	"errors"
	"time"

	"holdfast/faults"
	v1 "holdfast/xen/api/holdfast/v1"
)

// recoveryTestTime is how long the guest of a recovery test runs. It has booted and checked its disk by then.
const recoveryTestTime = 700 * time.Millisecond

// submitRecovery gives a command about a VM's recovery copy in the background.
func (p *pool) submitRecovery(f *faults.Fault, m *member, v *vm) {
	r, aboutVM := request{DoRequest: &v1.DoRequest{}, vm: v, at: m}, &v1.AboutVM{Vm: v.Name}
	switch f.Kind {
	case faults.AddRecovery:
		r = addRecovery(v, m, f.Amount)
	case faults.RemoveRecovery:
		v.recoveryRemoved = true
		r.at, r.WithinSeconds, r.Order = nil, persistent, &v1.DoRequest_RemoveRecovery{RemoveRecovery: aboutVM}
	case faults.TestFailOver:
		r.Order = &v1.DoRequest_TestRecovery{TestRecovery: aboutVM}
	case faults.FailOver:
		r.Confirm, r.Order = v.Name, &v1.DoRequest_FailOver{FailOver: aboutVM}
	case faults.FailBack:
		r.WithinSeconds, r.Order = persistent, &v1.DoRequest_FailBack{FailBack: aboutVM}
	}
	if f.Kind != faults.AddRecovery && f.Kind != faults.RemoveRecovery {
		p.goroutines.Go(func() { p.give(r) })
		return
	}
	// A daemon plans a command against the present state, so the operator waits for one answer before the next command.
	earlier, answered := v.recoveryAnswered, make(chan struct{})
	v.recoveryAnswered = answered
	p.goroutines.Go(func() {
		defer close(answered)
		if earlier != nil {
			<-earlier
		}
		p.give(r)
	})
}

func addRecovery(v *vm, on *member, target time.Duration) request {
	return request{vm: v, about: on, DoRequest: &v1.DoRequest{WithinSeconds: persistent, Order: &v1.DoRequest_AddRecovery{
		AddRecovery: &v1.AddRecovery{Vm: v.Name, On: on.name, TargetMs: new(uint32(target.Milliseconds()))},
	}}}
}

// cover gives a VM that has just been protected the recovery copy that its script declares. The command is repeated until a daemon answers.
func (p *pool) cover(v *vm) {
	for v.Recovery != "" && p.give(addRecovery(v, p.memberNamed(v.Recovery), v.Target)) == nil && sleep(p.ctx, retryEvery) {
	}
}

// The reasons why scripts with recovery copies expect something that daemons do not do.
var (
	errSlowApply = errors.New("the script delays each write to the recovery copy, and the daemon applies a point's writes one at a time")
	errNumbering = errors.New("the script expects a tie to go to the host or VM that it declares first, and daemons number those in another order")
	errCalledOff = errors.New("the script calls off an order that the daemon is still planning, because it waits for the inventory of a dead host")
)

// unsupportedScripts has those scripts, by name.
var unsupportedScripts = map[string]error{
	"dr-balance-spares": errNumbering, "dr-homes-leave": errNumbering,
	"dr-target-disk-slow": errSlowApply, "found-recovery-copy-called-off": errCalledOff,
	"found-passed-on-then-started": errSlowRecovery,
	"migration-shutdown-stopped":   errQuickShutdown, "migration-shutdown-daemon-killed": errQuickShutdown,
}
