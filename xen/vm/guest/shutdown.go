package guest

import (
	"time"

	"holdfast/engine/model"
	"holdfast/xen/core/events"
	"holdfast/xen/core/node"
	"holdfast/xen/hypervisor"
)

// ShutdownTime is a VM's document with the time that the newest stop allows its guest. It is in the pool's log before the stop is, so
// the guest's host has it even after a restart of its daemon.
type ShutdownTime struct {
	Seconds *uint32   `json:"seconds,omitempty"` // nil, or those of NoShutdownLimit: its shutdown-timeout, if it has one
	Gen     model.Gen `json:"generation"`        // the VM's, when the stop was requested
	// RestartBy is the member that starts the VM again, if the stop is part of a restart. Seconds is set then, because the next stop of
	// any release replaces such a document.
	RestartBy model.NodeID `json:"restartBy,omitempty"`
	// Operation is the ID of the revert or restore for which that restart stops the VM, if there is one.
	Operation string `json:"operation,omitempty"`
}

// PendingRestart returns that document if it belongs to a restart.
func PendingRestart(documents node.Documents, id model.VMID) (stop ShutdownTime, pending bool) {
	documents.Read(ShutdownTimeKey(id), &stop)
	return stop, stop.RestartBy != model.NoNode
}

// ShutdownTimeKey returns the key of that document.
func ShutdownTimeKey(id model.VMID) model.DocumentKey {
	return model.DocumentKey{VM: id, Number: node.DocumentShutdownTime}
}

// shutDown performs an EffectShutdown.
func (v *VM) shutDown(e *model.Effect) {
	i, gen := v.instance, e.Gen
	if i == nil {
		return
	}
	i.timer = shutdownTimer{began: time.Now()} // the engine has forgotten any earlier deadline too
	ask := func() {
		if v.instance == i {
			v.forcedOff, i.shuttingDown = false, true
			i.remindShutdown()
			v.restartTimeout()
		}
	}
	if !e.Flags.Has(model.FlagOn) {
		i.recordStop(gen)
		ask()
		return
	}
	// The next daemon must not conclude that the guest's owner has switched it off.
	i.role = hypervisor.Rebooting
	v.worker.Add(func() {
		if i.ctx.Err() == nil {
			v.env.Failed("record that the guest is to boot again", i.Remember(hypervisor.Memory{VM: v.ID(), Role: hypervisor.Rebooting, Gen: gen}))
		}
		v.env.Node.Post(ask)
	})
}

// recordStop lets the next daemon know that the guest may be shutting down. The monitor does that before it asks the guest.
func (i *instance) recordStop(gen model.Gen) {
	if i.phase != running {
		return
	}
	i.stoppedIn.Store(uint64(gen))
	i.vm.monitor.Add(i.writeStop)
}

// writeStop is for the monitor or the worker. It repeats a write that may have overwritten the other one's newer generation.
func (i *instance) writeStop() {
	for written := uint64(0); i.Domain != nil && i.ctx.Err() == nil && written != i.stoppedIn.Load(); {
		written = i.stoppedIn.Load()
		i.vm.env.Failed("record that the VM is stopped", i.Domain.RecordStop(model.Gen(written)))
	}
}

// forgetStop voids the record of a guest that is being taken in, and may have belonged to another VM. It is for the worker.
func forgetStop(d hypervisor.Domain) error {
	return d.RecordStop(0)
}

// inheritShutdown continues a shutdown that an earlier daemon has begun, and returns the flags for the EventInstance.
func (i *instance) inheritShutdown() model.Flags {
	switch {
	case i.hasRecordedStop(): // a stop can follow a planned move, but no move follows a stop
		i.shuttingDown = true
		i.stoppedIn.Store(uint64(i.gen))
		return model.FlagOff
	case i.role == hypervisor.Rebooting:
		return model.FlagOn
	}
	return 0
}

// hasRecordedStop ignores a record that is older than the instance's generation. An earlier release has kept that guest, and it may have
// run for months since.
func (i *instance) hasRecordedStop() bool {
	if i.Domain == nil {
		return false
	}
	gen, err := i.Domain.RecordedStop()
	i.vm.env.Failed("find out whether the VM was stopped", err)
	return err == nil && gen != 0 && gen >= i.gen
}

// remindEvery is how often a guest is asked to shut down. One that is booting forgets it, or has nobody yet who would act on it.
const remindEvery = 5 * time.Second

// remindShutdown asks a guest that is to shut down to power off, unless it was asked lately. Its time is running, so this does not
// wait for the worker, which may be copying its memory.
func (i *instance) remindShutdown() {
	if v := i.vm; i.shuttingDown && i.phase == running && time.Since(i.askedAt) >= remindEvery {
		i.askedAt = time.Now()
		v.monitor.Add(func() { v.env.Failed("ask the guest to power off", i.PowerOff()) })
	}
}

// noteForcedOff precedes an EffectDestroy. A guest that was asked to shut down, and is still there, loses its power.
func (v *VM) noteForcedOff() {
	if v.instance == nil || !v.instance.shuttingDown && !v.ShuttingDown() {
		return
	}
	timer := &v.instance.timer
	timedOut := !timer.deadline.IsZero() && time.Until(timer.deadline) < time.Second // the engine has a clock of its own
	v.forcedOff, v.forcedOffAt, v.shutdownFailed = true, time.Now(), !timedOut
	if v.shutdownFailed {
		v.env.Say(events.ShutdownFailed)
		return
	}
	v.env.Say(events.ForcedOff, time.Since(timer.began).Round(time.Second))
}
