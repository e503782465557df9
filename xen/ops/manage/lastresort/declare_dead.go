package lastresort

import (
	"context"
	"fmt"
	"strings"

	"holdfast/engine/model"
	"holdfast/engine/pool"
	"holdfast/xen/api"
	"holdfast/xen/core/events"
	"holdfast/xen/ops/manage/runner"
	"holdfast/xen/pool/overrides"
)

// inspectDeclareDead asks the members that still respond for their state, because they may know decisions that this one has missed.
func (m *Commands) inspectDeclareDead(ctx context.Context, r runner.Request) (runner.Planner, error) {
	others, err := runner.InLoop(m.node, func() model.NodeSet {
		return m.Heard().Without(m.node.Self()).Without(m.node.FindMember(r.GetDeclareDead().GetMember()))
	})
	if err != nil {
		return nil, err
	}
	survey := m.cfg.Overrides.Survey(ctx, others)
	return func(r runner.Request) (*runner.Plan, error) { return m.planDeclareDead(r, survey) }, nil
}

// planDeclareDead plans to let this member decide without quorum, because a person knows that another one is switched off.
func (m *Commands) planDeclareDead(r runner.Request, survey *overrides.Survey) (*runner.Plan, error) {
	p, err := m.PlanForMember(model.CommandDeclareDead, "declare-dead", r.GetDeclareDead().GetMember())
	if err != nil {
		return nil, err
	}
	next, err := m.node.Engine().AfterOverride()
	if err != nil {
		return nil, err
	}
	self, names := m.node.SelfName(), m.node.SnapshotOf(next)
	others := next.Members().All().Without(m.node.Self())
	// This member becomes the only voter, so it continues without every member that it does not hear, whichever one was named.
	dead := (others &^ m.Heard()).With(p.EngineCommand.Node)
	missed, answered := survey.Preview(next)

	p.Action = "declare " + p.Member + " dead"
	p.Result = p.Member + " is declared dead: this member continues without quorum until the others are back."
	var text strings.Builder
	fmt.Fprintf(&text, "Only you can know whether %s is off. If it is still running, a VM can run twice. "+
		"The writes of one side are then LOST when you choose the other.\n", p.Member)
	if unnamed := dead.Without(p.EngineCommand.Node); !unnamed.Empty() {
		also := fmt.Sprintf("%s also treats %s as dead.", self, events.List(names.MemberNames(unnamed)))
		p.Result += " " + also
		text.WriteString(also + "\n")
	}
	describe := func(vm, outcome string) {
		p.Result += fmt.Sprintf(" %s %s.", vm, outcome)
		fmt.Fprintf(&text, "  %s   %s\n", vm, outcome)
	}
	for _, c := range m.node.VMs() {
		if next.Past(c.VM) >= c.Gen {
			describe(m.node.VMName(c.VM), "is removed from the pool, by a command that was still pending")
		}
	}
	for _, c := range next.VMs() {
		describe(names.VMName(c.VM), m.outcomeWithout(&c, names.VMName(c.VM), dead))
	}
	for _, change := range missed {
		describe(change.Name, m.outcomeOfMissed(change))
	}
	fmt.Fprintf(&text, "Decisions that %s has missed are undone. If only %s knew of them, status names their VMs later.\n",
		self, events.List(names.MemberNames(others&^answered)))
	text.WriteString("If a host that returns has newer writes than the pool's copy, it keeps them until you choose.\n")
	fmt.Fprintf(&text, "Switch off or unplug %s before %s continues alone.", events.List(names.MemberNames(dead)), self)
	p.Consequence = text.String()
	return p, nil
}

// outcomeWithout says what becomes of a VM when some members are treated as dead, as far as this member knows.
func (m *Commands) outcomeWithout(c *pool.Config, name string, dead model.NodeSet) string {
	n := m.node
	primary, successor := n.MemberName(c.Primary), (c.InSync &^ dead).First()
	switch {
	case c.Off:
		return "is switched off, and stays so"
	case successor == model.NoNode && c.Recovery != model.NoNode && !dead.Has(c.Recovery):
		return "can then be started from its recovery copy: " + api.Command("recovery", "start", name)
	case successor == model.NoNode:
		return "stays off: its newest data is only on " + events.List(n.MemberNames(c.InSync))
	case c.Primary == n.Self() && n.Runs(c.VM):
		return "continues to run here"
	case c.InSync&^dead == model.Nodes(n.Self()) && (n.Engine().CopyUnusable(c.VM) || n.Engine().OnlyCopyStale(c.VM)):
		return "stays off while its copy here cannot be used. See " + api.Command("status", name)
	case !dead.Has(c.Primary) && (c.Homes & dead).Empty():
		return fmt.Sprintf("starts %s, unless it is running already", m.onHost(c.Primary))
	case !dead.Has(c.Primary):
		return fmt.Sprintf("starts %s, unless it is running already, and loses its other copy", m.onHost(c.Primary))
	case c.Shared:
		return fmt.Sprintf("restarts %s: if it still runs on %s, its data on the shared storage is DESTROYED", m.onHost(successor), primary)
	}
	return fmt.Sprintf("fails over: the copy %s is in sync, as far as %s knows. It ran on %s", m.onHost(successor), n.SelfName(), primary)
}

func (m *Commands) onHost(id model.NodeID) string {
	if id == m.node.Self() {
		return "here"
	}
	return "on " + m.node.MemberName(id)
}

// outcomeOfMissed says what becomes of a VM because this member has missed a decision that another one knows.
func (m *Commands) outcomeOfMissed(change overrides.Change) string {
	self := m.node.SelfName()
	switch change.Kind {
	case overrides.Dropped:
		return "is DROPPED from the pool, and stops: " + self + " has missed that it was added. Its disks are kept"
	case overrides.Revived:
		return "is back in the pool: " + self + " has missed that it was removed"
	}
	return "is ROLLED BACK: " + self + " has missed " + events.Named(m.node, events.List(change.Undone))
}
