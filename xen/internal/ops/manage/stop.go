package manage

import (
	"context"
	"fmt"
	"time"

	"holdfast/engine/model"
	"holdfast/xen/internal/vm/guest"
)

// planStop plans to switch a VM off. The time that its guest is allowed goes into the control log before the order does, so that
// its host has it even after a restart of the daemon. If the guest is already shutting down, a command with a time replaces the
// time that is left.
func (m *powerCommands) planStop(r request) (*plan, error) {
	p, err := m.planForVM(model.OrderStop, "stop", r.GetStop().GetVm())
	if err != nil {
		return nil, err
	}
	p.action, p.result = "switch "+p.vm+" off", p.vm+" is shutting down, and stays off until it is started again."
	n, c, key := m.node, m.node.Pool().VM(p.order.VM), guest.ShutdownTimeKey(p.order.VM)
	if !r.UntilBoot {
		p.followUp = func(ctx context.Context) error { return m.cfg.Power.KeepOff(ctx, c.VM) }
	}
	var stored guest.ShutdownTime
	if n.Read(key, &stored); stored.Seconds == nil && r.ShutdownSeconds == nil {
		return p, nil
	}
	writeTime := func() model.Order {
		return n.Write(key, guest.ShutdownTime{Seconds: r.ShutdownSeconds, Gen: n.Pool().VM(c.VM).Gen})
	}
	if r.ShutdownSeconds != nil {
		if err := m.requireProtocol(model.Protocol7, model.Nodes(c.Primary), "allows every VM a minute to shut down"); err != nil {
			return nil, err
		}
		if m.cfg.Inventory.Unsettled(&c).Has(c.Primary) && !r.UntilBoot {
			p.order = writeTime()
			return p, nil
		}
	}
	p.prepare = func(ctx context.Context) error {
		return n.Rewrite(ctx, func() (model.Order, error) { return writeTime(), nil })
	}
	if c.Off && stored.RestartBy != model.NoNode { // the new document ends that restart
		return p, nil
	}
	return p, m.precheck(p)
}

// shutdownLimit says how long a guest may take to shut down, unless a command gives it a time.
func (m *core) shutdownLimit(id model.VMID) string {
	if limit := m.cfg.Placement.ShutdownTimeout(id); limit != 0 && limit != time.Minute {
		return limit.String()
	}
	return "a minute"
}

func (m *powerCommands) stopImpact(r request, p *plan) string {
	vm, seconds, limit := p.vm, r.ShutdownSeconds, m.shutdownLimit(p.order.VM)
	switch {
	case seconds == nil:
	case *seconds == 0:
		return vm + " is destroyed without a shutdown. Its clients lose it until it is started again."
	default:
		limit = (time.Duration(*seconds) * time.Second).String()
	}
	return fmt.Sprintf("%s shuts down, and is destroyed if that takes more than %s. Its clients lose it until it is started again.", vm, limit)
}
