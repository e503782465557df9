package moves

import (
	"context"
	"fmt"

	"holdfast/engine/model"
	"holdfast/engine/pool"
	"holdfast/xen/api"
	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/ops/manage/admission"
	"holdfast/xen/ops/manage/recovery"
	"holdfast/xen/ops/manage/runner"
)

const moveCopyImpact = "{vm} keeps running, and has one copy until the new one is complete. The old one is kept until then, but gets no more writes."

func (m *Commands) inspectMoveCopy(ctx context.Context, r runner.Request) (runner.Planner, error) {
	hosts, err := m.admission.Survey(ctx, r.GetMoveCopy().GetVm(), "")
	if err != nil {
		return nil, err
	}
	reports, err := m.askAboutSharedVM(ctx, r.GetMoveCopy().GetVm())
	return func(r runner.Request) (*runner.Plan, error) {
		p, err := m.planMoveCopy(r.GetMoveCopy(), hosts)
		if err == nil && m.movesSharedVM(r) {
			err = m.planSharedMove(r, p, reports)
		}
		return p, err
	}, err
}

// planMoveCopy plans to have another host keep a VM's second copy.
func (m *Commands) planMoveCopy(r *v1.MoveCopy, hosts admission.Survey) (*runner.Plan, error) {
	p, err := m.PlanForVM(model.CommandReplaceHome, "move-copy", r.GetVm())
	if err != nil {
		return nil, err
	}
	from, err := m.FindHost(r.From)
	if err != nil {
		return nil, err
	}
	to, err := m.FindHost(r.To)
	if err != nil {
		return nil, err
	}
	c := m.node.Pool().VM(p.EngineCommand.VM)
	if recovery.IsSecondFormerHome(&c, from) {
		return m.recovery.PlanFormerHome(&c, to, hosts)
	}
	p.EngineCommand.Node, p.EngineCommand.Homes = from, model.Nodes(to)
	p.Command += " --from " + r.From + " --to " + r.To
	p.Action = fmt.Sprintf("move the second copy of %s from %s to %s", p.VM, r.From, r.To)
	p.Result = fmt.Sprintf("The second copy of %s is moving to %s. To see when it is complete: %s.", p.VM, r.To, api.Command("status", p.VM))
	p.Explain = func(code model.Code, _ string) error {
		c := m.node.Pool().VM(p.EngineCommand.VM)
		second := c.Homes.Other(c.Primary)
		if code != model.CodeNotHere || second == from || second == model.NoNode {
			return nil
		}
		text := fmt.Sprintf("The second copy of %s is on %s, not on %s.", p.VM, m.node.MemberName(second), r.From)
		return runner.Refuse(code, text, api.Command("status", p.VM)).Permanent()
	}
	if !c.Homes.Has(to) {
		p.Warning += m.linkWarning(&c, to)
		return p, m.admission.Admit(p, hosts, c.Level, to)
	}
	return p, nil
}

// linkWarning returns a sentence, after a space, if a VM would be mirrored to a host over the management network.
func (m *Commands) linkWarning(c *pool.Config, to model.NodeID) string {
	primary, second := m.node.Member(c.Primary), m.node.Member(to)
	linked := func(l model.Link) bool { return primary.Addresses[l] != "" && second.Addresses[l] != "" }
	if c.Level == model.LevelNone || c.Shared || linked(model.LinkA1) || linked(model.LinkA2) {
		return ""
	}
	what := "write"
	if c.Level == model.LevelFT {
		what = "reply"
	}
	return fmt.Sprintf(" %s and %s have no replication link, so every %s of %s will wait for a round trip over the management network.",
		m.node.MemberName(c.Primary), m.node.MemberName(to), what, m.node.VMName(c.VM))
}
