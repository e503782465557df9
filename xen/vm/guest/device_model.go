package guest

import (
	"context"
	"errors"
	"time"

	"holdfast/engine/model"
	"holdfast/xen/core/events"
	"holdfast/xen/core/health"
	"holdfast/xen/core/node"
	"holdfast/xen/hypervisor"
)

// deviceModelInterval is how often the device model of a guest or twin at level ft has to respond. The others are asked in every
// second round, together with the disks, because that is much of what an idle daemon does.
const deviceModelInterval = 5 * time.Second

// deviceModel is the evidence about the QEMU of one domain. It belongs to the loop.
//
// Only an exit restarts a guest. A QEMU that does not respond may be waiting for a disk, so it is reported. At level ft it also fails
// the next checkpoint, and the guest then resumes on its secondary.
type deviceModel struct {
	checker hypervisor.Domain // nil: there is nothing to check
	ctx     context.Context   // ends with the domain's use
	// onExit is called after each check that finds it gone.
	onExit func(guestIsDead bool)

	checking  bool
	responded time.Time
	exited    bool
	growth    growth
}

func newDeviceModel(ctx context.Context, d hypervisor.Domain, onExit func(guestIsDead bool)) deviceModel {
	now := time.Now()
	return deviceModel{
		checker: d, ctx: ctx, onExit: onExit, responded: now,
		growth: growth{nextAttempt: now.Add(settleTime)},
	}
}

// check begins a check, unless the last one still hangs. It has a goroutine of its own, so that it holds up nothing else.
func (m *deviceModel) check(n *node.Node) {
	if m.checking {
		return
	}
	m.checking = true
	go func() {
		err := m.checker.CheckDeviceModel(m.ctx)
		n.Post(func() {
			m.checking = false
			switch {
			case m.ctx.Err() != nil:
			case err == nil:
				m.responded = time.Now()
			case errors.Is(err, hypervisor.ErrDeviceModelExited):
				m.exited = true
				m.onExit(errors.Is(err, hypervisor.ErrBroken))
			default:
				n.Log().Debug("a device model has not responded", "error", err)
			}
		})
	}()
}

// deviceModel returns that of the VM's running guest or of its twin, or nil.
func (v *VM) deviceModel() *deviceModel {
	if i := v.running(); i != nil && i.deviceModel.checker != nil {
		return &i.deviceModel
	}
	if v.twin != nil && v.twin.deviceModel.checker != nil {
		return &v.twin.deviceModel
	}
	return nil
}

// pollDeviceModels reports those that have failed, checks those that are due, and limits their memory.
func (h *Host) pollDeviceModels(vms []*VM) {
	last, round := h.deviceModelRound, int64(h.cfg.Node.Uptime()/deviceModelInterval)
	h.deviceModelRound = round
	due, allDue := round != last, round/2 != last/2
	var faults []health.Fault
	for _, v := range vms {
		m := v.deviceModel()
		if m == nil {
			continue
		}
		if allDue || due && v.env.Config().Level == model.LevelFT {
			m.check(h.cfg.Node)
		}
		fault := health.Fault{Name: v.env.Name, VMs: []model.VMID{v.ID()}}
		switch {
		case m.exited:
			fault.Cause = "QEMU has exited, and the guest runs on its PV drivers alone"
			fault.Advice = "It has no screen, and can neither migrate live nor be checkpointed. Stop the VM and start it again."
		case time.Since(m.responded) <= h.cfg.Health.MaxAge(health.DeviceModel):
			continue
		case v.running() == nil:
			fault.Cause = "the QEMU of the twin does not respond"
			fault.Advice = "If that lasts, kill that process. The twin is then replaced, and the guest keeps running."
		default:
			fault.Cause = "QEMU does not respond"
		}
		faults = append(faults, fault)
	}
	h.deviceModels.Report(faults...)
	limitDeviceModels(vms)
}

// deviceModelExited ends a guest that is dead, or that can resume on its secondary. Any other one is better off as it is.
func (i *instance) deviceModelExited(guestIsDead bool) {
	if i.current() && (guestIsDead || i.vm.canResumeElsewhere()) {
		i.vm.env.Say(events.DeviceModelExited)
		i.Died()
		return
	}
	i.vm.tellTargets()
}

// FailOverIfStuck ends a guest whose QEMU hangs, as it also does while xenstored does. For a failed checkpoint the engine would drop
// the twin, although only that can go on.
func (i *instance) FailOverIfStuck() bool {
	m := &i.deviceModel
	stuck := m.checking && time.Since(m.responded) >= 2*deviceModelInterval
	if !stuck || !i.current() || !i.vm.canResumeElsewhere() {
		return false
	}
	i.vm.env.Say(events.DeviceModelHung)
	i.ended(0)
	return true
}

// canResumeElsewhere reports whether the secondary has a checkpoint of the guest, and could be promoted now.
func (v *VM) canResumeElsewhere() bool {
	c, n := v.env.Config(), v.env.Node
	if c.Protection() != model.LevelFT || c.Exposed() || c.Off {
		return false
	}
	if v.unfit.Has(c.Secondary) { // a failover would reboot it
		return false
	}
	blocked, unable := n.Pairing(v.ID())
	return !blocked && !unable && !n.Engine().PartnerUnbootable(v.ID()) && n.Decides() && !n.Overdue(c.Secondary)
}

// deviceModelExited replaces the twin, which could not resume.
func (t *twin) deviceModelExited(bool) {
	if t.Current() {
		t.Corrupt("its twin has lost its device model", hypervisor.ErrDeviceModelExited)
	}
}

// acceptGuest gives the engine the EventSealed of a planned move's final checkpoint, after a new check of the twin's QEMU. The last one
// may be seconds old, and the source can still resume the guest (R13).
func (t *twin) acceptGuest(sealed model.Event) {
	env, checker := t.vm.env, t.deviceModel.checker
	ctx, cancel := context.WithTimeout(t.deviceModel.ctx, deviceModelInterval)
	deadline, _ := ctx.Deadline()
	go func() {
		defer cancel()
		err := checker.CheckDeviceModel(ctx)
		hangs := err != nil && !time.Now().Before(deadline)
		env.Node.Post(func() {
			switch {
			case !t.Current():
			case errors.Is(err, hypervisor.ErrDeviceModelExited):
				t.deviceModelExited(true)
			case hangs: // if the twin stayed, each further attempt would suspend the guest for as long
				t.Corrupt("the device model of its twin does not respond", err)
			default: // any other error may only be a busy socket
				env.Step(sealed)
			}
		})
	}()
}

// LostDeviceModel reports whether the guest runs on although its device model has exited. It would not survive a checkpoint.
func (v *VM) LostDeviceModel() bool {
	return v.instance != nil && v.instance.deviceModel.exited
}

// precopy performs an EffectPrecopy.
func (i *instance) precopy(e *model.Effect) {
	if i.deviceModel.exited && e.Flags.Has(model.FlagOn) {
		i.vm.env.Later(model.Event{Kind: model.EventPrecopied, ID: e.Session, Flags: model.FlagError})
		return
	}
	// An earlier release has allowed synthetic timers at level ft, which cannot do without the throttle.
	i.source.ForbidThrottle(i.viridian.Timers && i.vm.env.Config().Level != model.LevelFT)
	i.source.Precopy(e)
}
