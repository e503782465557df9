package guest

import (
	"time"

	"holdfast/engine/model"
	"holdfast/engine/pool"
	"holdfast/xen/core/events"
	"holdfast/xen/core/node"
)

// Without the package holdfast-qemu, QEMU leaks a little with each checkpoint. Only its end returns that memory, and the twin has a
// fresh QEMU. So a host whose device models have grown too much migrates the guest with the largest one. If that keeps failing, it ends
// that guest's checkpoints before the kernel has to kill a process.
const (
	// The excess of all device models, as a share of dom0's memory, from which a guest is migrated, and from which it gets level ha.
	migrateShare, lowerShare = 1.0 / 8, 1.0 / 4
	// leastGrowth is by what share a guest's own device model must have grown. Moving one that is merely large would gain nothing.
	leastGrowth = 1.0 / 256

	measureInterval = time.Minute
	// settleTime is how long a guest stays on a host at least, so that a QEMU which grows only at its start does not keep it moving.
	settleTime = time.Hour
	// A migration is attempted once in retryInterval, and refused mostRefusals times before the level is lowered.
	retryInterval = 10 * time.Minute
	mostRefusals  = 6
)

// growth is what is known and has been done about the memory of a running guest's device model. It belongs to the loop.
type growth struct {
	excess     float64  // see hypervisor.DeviceModelMeter
	first      *float64 // the first excess that this daemon measured, or nil
	measuredAt time.Time
	measuring  bool

	nextAttempt time.Time
	submission  bool
	refusals    int
}

// record takes a measurement.
func (g *growth) record(excess float64) {
	g.excess = excess
	if g.first == nil {
		g.first = &excess
	}
}

func (g *growth) hasGrown() bool { return g.first != nil && g.excess-*g.first >= leastGrowth }

// remedy returns the command for an attempt that is due.
func (g *growth) remedy(now time.Time, urgent bool) model.Command {
	// Attempts pause while the VM has one copy, for example. After that, the reason for the refusals may be gone.
	refusedRecently := now.Before(g.nextAttempt.Add(retryInterval))
	if urgent && g.refusals >= mostRefusals && refusedRecently {
		return model.Command{Kind: model.CommandLevel, Level: model.LevelHA}
	}
	// With the default method, the guest could be shut down if it left level ft while the command waits.
	return model.Command{Kind: model.CommandMigrate, Move: model.MoveLive}
}

// limitDeviceModels keeps the device models from filling dom0.
func limitDeviceModels(vms []*VM) {
	var total float64
	var largest *instance
	for _, v := range vms {
		i := v.running()
		if i == nil {
			continue
		}
		i.measureDeviceModel()
		excess, c := i.deviceModel.growth.excess, v.env.Config()
		total += excess
		grows := takesCheckpoints(c) && i.deviceModel.growth.hasGrown()
		if grows && (largest == nil || excess > largest.deviceModel.growth.excess) {
			largest = i
		}
	}
	if largest != nil && total >= migrateShare {
		largest.stopGrowth(total >= lowerShare)
	}
}

// takesCheckpoints is false at level ft while there is no secondary, or that has only the disks.
func takesCheckpoints(c pool.Config) bool { return c.Protection() == model.LevelFT && !c.Exposed() }

// measureDeviceModel begins a measurement if one is due. It has a goroutine of its own, because xenstored may hang.
func (i *instance) measureDeviceModel() {
	g := &i.deviceModel.growth
	if g.measuring || !node.Due(g.measuredAt, measureInterval) {
		return
	}
	g.measuredAt = time.Now()
	if i.Domain == nil {
		return
	}
	meter, env := i.Domain.DeviceModelMeter(), i.vm.env
	if meter == nil {
		return
	}
	g.measuring = true
	go func() {
		excess, err := meter.DeviceModelExcess()
		env.Node.Post(func() {
			g.measuring = false
			if err == nil { // CheckDeviceModel reports one that is gone
				g.record(excess)
			}
		})
	}()
}

// stopGrowth makes the next attempt if that is due.
func (i *instance) stopGrowth(urgent bool) {
	g, env := &i.deviceModel.growth, i.vm.env
	if g.submission || time.Now().Before(g.nextAttempt) {
		return
	}
	command := g.remedy(time.Now(), urgent)
	command.VM, command.Expect = env.ID, env.Config().Gen
	if g.refusals == 0 {
		env.Say(events.DeviceModelGrown)
	}
	g.submission = true
	env.Node.Submit(command, func(answer *model.Notice) {
		g.submission, g.nextAttempt = false, time.Now().Add(retryInterval)
		switch {
		case answer.Kind == model.NoticeRefused:
			g.refusals++
			env.Node.Log().Warn("cannot stop the growth of a device model", "vm", env.Name, "reason", answer.Detail)
		case command.Kind == model.CommandLevel:
			g.refusals = 0
			env.Say(events.DeviceModelTooLarge)
		}
	})
}
