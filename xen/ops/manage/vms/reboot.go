package vms

import (
	"context"
	"fmt"
	"time"

	"holdfast/engine/model"
	"holdfast/engine/pool"
	"holdfast/xen/api"
	"holdfast/xen/hypervisor"
	"holdfast/xen/ops/manage/runner"
	"holdfast/xen/pool/activity"
	"holdfast/xen/vm/guest"
)

// A reboot is the guest's own, and the engine boots it again as after any other. So the pool stores nothing about it, and neither the
// end of the daemon nor a failover can leave the VM off.

const (
	// rebootPatience is how long the operation waits for the guest. It never destroys one that takes longer.
	rebootPatience = 5 * time.Minute
	// rebootReminder is how often the guest is asked. One that is still booting forgets the request.
	rebootReminder = 5 * time.Second
)

// guestState returns a VM's configuration, and its state on this host. It must not be called in the loop.
func (m *Commands) guestState(name string) (c pool.Config, s guest.State, err error) {
	err = m.node.Do(func() {
		if c = m.node.Pool().VM(m.node.FindVM(name)); c.Gen == 0 {
			return
		}
		if v := m.cfg.Guests.Find(c.VM); v != nil {
			s = v.State()
		}
	})
	return c, s, err
}

func (m *Commands) inspectReboot(_ context.Context, r runner.Request) (runner.Planner, error) {
	asked := r.GetReboot()
	_, before, err := m.guestState(asked.Vm)
	if err != nil {
		return nil, err
	}
	willing := false
	if before.Domain != nil && !asked.Hard {
		willing, err = before.Domain.CanReboot()
	}
	return func(runner.Request) (*runner.Plan, error) {
		p, refusal := m.planReboot(asked.Vm, before.Domain, asked.Hard)
		switch {
		case refusal != nil || asked.Hard:
			return p, refusal
		case err != nil:
			return nil, fmt.Errorf("find out whether %s can be asked to reboot: %w", p.VM, err)
		case !willing:
			return nil, runner.Refuse(model.CodeInvalid, p.VM+" has no Xen PV drivers, or has not loaded them yet, so it cannot be asked to reboot. "+
				"Stop and start it, or reset it without a shutdown.", p.Command+" --hard")
		}
		return p, nil
	}, nil
}

// planReboot plans to reboot the guest that runs in a domain of this host.
func (m *Commands) planReboot(name string, domain hypervisor.Domain, hard bool) (*runner.Plan, error) {
	p, err := m.PlanForVM(0, "reboot", name)
	if err != nil {
		return nil, err
	}
	id := p.EngineCommand.VM
	cutsShutdownShort := hard && m.shutsDownToBoot(id)
	switch c := m.node.Pool().VM(id); {
	case c.Off && !cutsShutdownShort:
		return nil, m.Explain(p, model.CodeOff, "")
	case !m.node.Decides(): // it could not be booted again
		return nil, m.Explain(p, model.CodeNoQuorum, "")
	case domain == nil || c.Primary != m.node.Self():
		return nil, m.Explain(p, model.CodeNotHere, "")
	}
	if cutsShutdownShort {
		return m.planPowerOff(p, domain), nil
	}
	p.Local, p.Action, p.Result = true, "reboot "+name, name+" has rebooted."
	p.Impact = name + " shuts down and boots again. Its clients lose it meanwhile."
	if _, pending := m.node.PendingConfig(id); pending {
		p.Warning = " Its pending changes need stop and start."
	}
	p.Prepare = func(ctx context.Context) error {
		return m.awaitReboot(ctx, p, domain, domain)
	}
	if hard {
		p.Action, p.Result = "reset "+name, name+" was reset, and is booting."
		p.Impact = name + " is powered off without a shutdown, as in a power cut, and boots again. Its clients lose it meanwhile."
		p.Prepare = func(ctx context.Context) error {
			if err := m.node.Do(func() { m.reset(id, domain) }); err != nil {
				return err
			}
			return m.awaitReboot(ctx, p, domain, nil)
		}
	}
	return p, nil
}

// hostOfReboot returns the host of a VM's guest, which a VM that is off for a restart may still have.
func (m *Commands) hostOfReboot(r runner.Request) string {
	c := m.node.Pool().VM(m.node.FindVM(r.GetReboot().GetVm()))
	if _, restarts := guest.PendingRestart(m.node, c.VM); restarts && r.GetReboot().GetHard() {
		return m.node.MemberName(c.Primary)
	}
	return m.HostOfRunning(r)
}

func (m *Commands) formOfReboot(r runner.Request) activity.Command {
	return runner.FormIf(r.GetReboot().GetHard() && m.shutsDownToBoot(m.node.FindVM(r.GetReboot().GetVm())), activity.PowerOff)
}

// shutsDownToBoot reports whether a guest of this host is shutting down for a move or a restart.
func (m *Commands) shutsDownToBoot(id model.VMID) bool {
	_, restarts := guest.PendingRestart(m.node, id)
	v := m.cfg.Guests.Find(id)
	return v != nil && v.ShuttingDown() && (restarts || !m.node.Pool().VM(id).Off)
}

// planPowerOff completes the plan of a reset for such a guest. The boot is left to the work that has asked it to shut down.
func (m *Commands) planPowerOff(p *runner.Plan, domain hypervisor.Domain) *runner.Plan {
	p.Local, p.Action = true, "power "+p.VM+" off"
	p.Result = p.VM + " is powered off, and the operation that has waited for its shutdown continues."
	p.Impact = p.VM + " is powered off before it has shut down, as in a power cut. The operation that waits for that then boots it again."
	p.Prepare = func(ctx context.Context) error {
		for ctx.Err() == nil {
			exists, err := runner.InLoop(m.node, func() bool {
				v := m.cfg.Guests.Find(p.EngineCommand.VM)
				if v == nil || v.State().Domain != domain {
					return false
				}
				v.CutShutdownShort()
				return true
			})
			if err != nil || !exists {
				return err
			}
			m.node.Sleep(runner.HostPoll)
		}
		return context.Cause(ctx)
	}
	return p
}

// reset resets a guest, unless another one has taken its place.
func (m *Commands) reset(id model.VMID, domain hypervisor.Domain) {
	if v := m.cfg.Guests.Find(id); v != nil && v.State().Domain == domain {
		v.Reset()
	}
}

// awaitReboot returns when a VM runs in another domain than old. Until that has ended it asks rebooter, if there is one, again and again.
// It must not be called in the loop.
func (m *Commands) awaitReboot(ctx context.Context, p *runner.Plan, old hypervisor.Domain, rebooter hypervisor.Domain) error {
	unfinished := func(why string) error {
		answer := runner.Incomplete(p, p.VM+" "+why)
		answer.Next = api.Command("status", p.VM)
		return runner.AnswerError{Answer: answer}
	}
	var askedAt time.Time
	for began := time.Now(); time.Since(began) < rebootPatience && ctx.Err() == nil; m.node.Sleep(runner.HostPoll) {
		c, s, err := m.guestState(p.VM)
		switch {
		case err != nil:
			return unfinished("may be rebooting, but the daemon is stopping.")
		case c.Off || c.VM != p.EngineCommand.VM:
			return unfinished("was switched off meanwhile.")
		case c.Primary != m.node.Self():
			return unfinished("has moved to another host meanwhile.")
		case s.Domain != nil && s.Domain != old:
			return nil
		case s.Domain == old && rebooter != nil && time.Since(askedAt) >= rebootReminder:
			if err := rebooter.AskToReboot(); err != nil && askedAt.IsZero() {
				return fmt.Errorf("ask %s to reboot: %w", p.VM, err)
			}
			askedAt = time.Now()
		}
	}
	return unfinished("has not booted again within five minutes. It may still do so. To reset it, add --hard.")
}
