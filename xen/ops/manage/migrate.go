package manage

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"holdfast/engine/model"
	"holdfast/engine/pool"
	"holdfast/xen/api"
	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/vm/guest"
	"holdfast/xen/vm/guestconfig"
)

// moveCommands move VMs and their copies, one at a time or all those of a host.
type moveCommands struct {
	*core
	runner    *runner
	admission *admission
	protect   *protectCommands
	recovery  *recoveryCommands
}

// inspectMigrate has the VM's host report how it would move the guest.
func (m *moveCommands) inspectMigrate(ctx context.Context, r request) (planner, error) {
	if r.DryRun {
		m.cfg.Inventory.Refresh(ctx) // whether the other host has room for it
	}
	if r.DryRun || r.GetMigrate().GetMethod() == v1.Migration_LIVE || m.movesMayBeBlocked() {
		m.cfg.Status.Gather(ctx, 0)
	}
	return m.planMigrate, nil
}

// planMigrate plans to have a VM run on its other host.
func (m *moveCommands) planMigrate(r request) (*plan, error) {
	p, err := m.planForVM(model.CommandMigrate, "migrate", r.GetMigrate().GetVm())
	if err != nil {
		return nil, err
	}
	c := m.node.Pool().VM(p.engineCommand.VM)
	to := c.Homes.Other(c.Primary)
	if named := r.GetMigrate().GetTo(); named != "" {
		switch to, err = m.findHost(named); {
		case err != nil:
			return nil, err
		case to == c.Primary && !c.Off:
			return nil, answerError{p.answer(v1.DoResponse_DONE, fmt.Sprintf("%s is already on %s.", p.vm, named))}
		case !c.Homes.Has(to):
			return nil, refuse(model.CodeInvalid, fmt.Sprintf("%s has no copy on %s.", p.vm, named), api.Command("status", p.vm))
		}
		p.command = api.Command("migrate", p.vm, "--to", named)
	}
	if err := m.chooseMethod(p, &c, r.GetMigrate().GetMethod()); err != nil {
		return nil, err
	}
	if err := m.refuseUnbootable(&c, to); err != nil {
		return nil, err
	}
	p.followUp = func(ctx context.Context) error { return m.awaitGuest(ctx, c.VM, to) }
	if c.Shared {
		p.engineCommand.Kind = model.CommandHandOver
	}
	p.worksOn = to
	p.engineCommand.Node = to // so that the same command, given twice at once, does not move it back
	p.action, p.result = "move "+p.vm+" to its other host", p.vm+" now runs on its other host."
	if name := m.node.MemberName(to); name != "" {
		p.action, p.result = fmt.Sprintf("move %s to %s", p.vm, name), fmt.Sprintf("%s now runs on %s.", p.vm, name)
	}
	return p, nil
}

// chooseMethod has a plan move a VM only in the way that the caller demands.
func (m *moveCommands) chooseMethod(p *plan, c *pool.Config, method v1.Migration_Method) error {
	switch {
	case method == v1.Migration_METHOD_UNSPECIFIED, method == v1.Migration_LIVE && c.Level == model.LevelFT:
	case method == v1.Migration_LIVE:
		obstacle, instead := m.cfg.Status.Migration(c).GetReason(), p.command+" --shutdown"
		p.engineCommand.Move, p.command = model.MoveLive, p.command+" --live"
		p.explain = func(code model.Code, _ string) error {
			if obstacle == "" || code != model.CodeInvalid {
				return nil
			}
			return refuse(code, fmt.Sprintf("%s cannot migrate live, because %s.", p.vm, obstacle), instead)
		}
	case method != v1.Migration_SHUTDOWN:
		return refuse(model.CodeInvalid, "This daemon does not know that method of migration.", "holdfast version")
	case c.Level == model.LevelFT:
		return refuse(model.CodeInvalid, p.vm+" has level ft, so it always migrates live.", p.command)
	default:
		p.engineCommand.Move, p.command = model.MoveShutdown, p.command+" --shutdown"
	}
	return nil
}

// moveProgress says how far the move is that a request has begun, or returns "". Only a caller who has given an ID can ask again for
// the outcome. It must not be called in the loop.
func (m *core) moveProgress(ctx context.Context, r request) string {
	vm := cmp.Or(r.GetMigrate().GetVm(), r.GetFailBack().GetVm())
	if vm == "" || r.OrderId == "" || r.DryRun {
		return ""
	}
	m.cfg.Status.Gather(ctx, progressInterval/2)
	text, _ := inLoop(m.node, func() string { // if the daemon ends, so does ctx
		c := m.node.Pool().VM(m.node.FindVM(vm))
		if migration := m.cfg.Status.Migration(&c); migration.GetActive() && m.node.Decides() {
			return vm + " " + api.DescribeMigration(migration) + "."
		}
		return ""
	})
	return text
}

// moveMethod is what a planned move does to a guest.
type moveMethod int

const (
	moveLive moveMethod = iota
	moveByShutdown
	moveUnknown // its host has not reported
)

// methodOf returns how a VM would move to its other host, and why not live.
func (m *core) methodOf(c *pool.Config) (method moveMethod, why string) {
	switch migration, host := m.cfg.Status.Migration(c), m.node.MemberName(c.Primary); {
	case c.Level == model.LevelFT || migration.GetMethod() == v1.Migration_LIVE:
		return moveLive, ""
	case migration != nil:
		return moveByShutdown, cmp.Or(migration.Reason, "an operator has asked for that")
	default:
		return moveUnknown, host + " does not respond"
	}
}

func (m *moveCommands) migrateImpact(_ request, p *plan) string {
	vm, c, host := p.vm, m.node.Pool().VM(p.engineCommand.VM), m.node.MemberName(p.engineCommand.Node)
	shutdown := fmt.Sprintf("%s shuts down and boots on %s. %s", vm, host, m.shutdownImpact(&c))
	switch method, why := m.methodOf(&c); {
	case p.engineCommand.Move == model.MoveShutdown:
		return shutdown
	case method == moveLive:
		return fmt.Sprintf("%s migrates live to %s: it pauses briefly, and its clients keep their connections. It then has one copy for a while.", vm, host) +
			m.discImpact(&c, host)
	case method == moveByShutdown:
		return fmt.Sprintf("%s cannot migrate live, because %s. %s", vm, why, shutdown)
	default:
		return fmt.Sprintf("It is not known whether %s can migrate live, because %s. If not, %s", vm, why, shutdown)
	}
}

// discImpact returns a sentence, after a space, if a guest has a disc that does not move with it.
func (m *core) discImpact(c *pool.Config, host string) string {
	if spec := m.cfg.Inventory.Spec(c.VM); spec != nil && slices.ContainsFunc(spec.CDDrives, func(d guestconfig.Disk) bool { return d.Target != "" }) {
		return " Its CD drive is emptied if " + host + " lacks the image."
	}
	return ""
}

// shutdownImpact says what follows from a shutdown for a move.
func (m *core) shutdownImpact(c *pool.Config) string {
	limit := m.defaultShutdownTime(c.VM)
	if limit == guest.NoShutdownLimit {
		return "Its clients lose their connections."
	}
	return fmt.Sprintf("Its clients lose their connections, and it is powered off if the shutdown takes more than %s.", describeLimit(limit))
}
