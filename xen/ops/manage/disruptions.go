package manage

import (
	"context"
	"errors"

	"holdfast/engine/model"
	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/ops/drill"
	"holdfast/xen/ops/upgrade"
)

// disruptionCommands disrupt a member on purpose. Packages upgrade and drill carry them out, without the engine.
type disruptionCommands struct{ *core }

func (m *disruptionCommands) inspectRestartDaemon(ctx context.Context, r request) (planner, error) {
	name := r.GetRestartDaemon().GetMember()
	restart := func(ctx context.Context, id model.NodeID) (string, error) {
		return m.cfg.Upgrade.Restart(ctx, id, r.principal.Name, r.DryRun)
	}
	preview, obstacle := m.preview(ctx, r, name, restart)
	return func(r request) (*plan, error) {
		p, err := m.planDisruption("upgrade", name, restart)
		if err != nil {
			return nil, err
		}
		p.action, p.consequence = "restart the daemon of "+name, preview
		p.impact = "VMs keep running. The writes and replies of those with a copy on " + name + " wait for a moment."
		return p, obstacle
	}, nil
}

func (m *disruptionCommands) inspectDrill(ctx context.Context, r request) (planner, error) {
	name := r.GetDrill().GetMember()
	preview, obstacle := m.preview(ctx, r, name, m.cfg.Drill.Preview)
	return func(r request) (*plan, error) {
		if _, err := m.findHost(name); err != nil {
			return nil, err
		}
		p, err := m.planDisruption("drill", name, func(ctx context.Context, id model.NodeID) (string, error) {
			return m.cfg.Drill.Start(ctx, drill.Request{Host: id, Boot: r.Expect, Author: r.principal.Name})
		})
		if err != nil {
			return nil, err
		}
		p.action, p.consequence, p.impact = "reset "+name+" for a drill", preview, preview
		return p, obstacle
	}, nil
}

// confirmDrill also wants the boot that is to end, so that a repeated request cannot reset a host again.
func confirmDrill(r request, p *plan) error {
	if err := confirm(r, p); err != nil || r.DryRun || r.Expect != "" {
		return err
	}
	return refuse(model.CodeInvalid, "The request must name the boot of "+p.member+" that is to end, in the field expect.", p.command)
}

// disruption does something to a member, or says what that would be. It must not be called in the loop.
type disruption func(context.Context, model.NodeID) (string, error)

// preview returns the answer to a dry run. For any other request the planner knows all that it needs.
func (m *disruptionCommands) preview(ctx context.Context, r request, name string, check disruption) (string, error) {
	id, err := inLoop(m.node, func() model.NodeID { return m.node.FindMember(name) })
	if err != nil || id == model.NoNode || !r.DryRun {
		return "", err
	}
	text, err := check(ctx, id)
	return text, answerRefusal(err)
}

func (m *disruptionCommands) planDisruption(command, name string, do disruption) (*plan, error) {
	p, err := m.planForMember(0, command, name)
	if err != nil {
		return nil, err
	}
	p.local, p.unconditional = true, true
	p.prepare = func(ctx context.Context) (err error) {
		p.result, err = do(ctx, p.engineCommand.Node)
		return answerRefusal(err)
	}
	return p, nil
}

// answerRefusal turns a refusal of package upgrade into an answer, and returns other errors as they are.
func answerRefusal(err error) error {
	refusal, is := errors.AsType[*upgrade.Refusal](err)
	if !is {
		return err
	}
	answer := refuse(refusal.Code, refusal.Text, refusal.Next)
	if refusal.Code == model.CodeOutcomeUnknown {
		answer.answer.State = v1.DoResponse_NOT_KNOWN
	}
	return answer
}
