package moves

import (
	"context"
	"fmt"
	"slices"

	"holdfast/engine/model"
	"holdfast/engine/pool"
	"holdfast/xen/api"
	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/core/events"
	"holdfast/xen/ops/manage/admission"
	"holdfast/xen/ops/manage/recovery"
	"holdfast/xen/ops/manage/runner"
)

// The engine finds the successors of a leaving host only for its mirrored copies. It refuses the leave while the host has another role:
//
//   - The host keeps a recovery copy, or a VM is to fail back to it. Its successor has to be at the right site, or the VM would
//     lose its protection unnoticed. So leave chooses one only if the policies put both hosts on one site.
//   - It is a host of a VM on shared storage. An administrator has to confirm that its successor may reset itself.
//
// If leave cannot hand over every role, it changes nothing, and its refusal says how to name the successors.

// isElsewhere reports whether a host keeps a VM's recovery copy, or is one of its former homes.
func isElsewhere(c *pool.Config, host model.NodeID) bool {
	return c.Hosts().Has(host) && !c.Homes.Has(host)
}

// spareHosts returns the hosts that could get a role for a VM.
func (m *Commands) spareHosts(c *pool.Config) model.NodeSet {
	members := m.node.Members()
	return members.Staying() &^ members.Maintenance &^ c.Hosts()
}

// sameSite returns the other hosts that the policies put on the site of one.
func (m *Commands) sameSite(host model.NodeID) (others model.NodeSet) {
	rules := m.node.Pool().Rules()
	site := rules.Host(host).Site
	for id := range m.node.Members().Hosts.Without(host).All() {
		if site != model.NoSite && rules.Host(id).Site == site {
			others = others.With(id)
		}
	}
	return others
}

// surveySuccessors asks the hosts about each VM for which leave may choose a member's successor. It must not be called in the loop.
func (m *Commands) surveySuccessors(ctx context.Context, member string) (map[model.VMID]admission.Survey, error) {
	var vms []model.VMID
	var names []string
	if err := m.node.Do(func() {
		host := m.node.FindMember(member)
		for _, c := range m.node.VMs() {
			if isElsewhere(&c, host) && !(m.sameSite(host) & m.spareHosts(&c)).Empty() {
				vms, names = append(vms, c.VM), append(names, m.node.VMName(c.VM))
			}
		}
	}); err != nil {
		return nil, err
	}
	surveys := map[model.VMID]admission.Survey{}
	for i, vm := range vms {
		hosts, err := m.admission.Survey(ctx, names[i], "")
		if err != nil {
			return nil, err
		}
		surveys[vm] = hosts
	}
	return surveys, nil
}

// planHandOvers returns a plan for each role that keeps a host from leaving. It returns none unless the host can leave after them.
func (m *Commands) planHandOvers(r runner.Request, host model.NodeID, surveys map[model.VMID]admission.Survey) (steps []*runner.Plan) {
	var otherVMs []pool.Config
	for _, c := range m.node.VMs() {
		if !isElsewhere(&c, host) {
			otherVMs = append(otherVMs, c)
			continue
		}
		step := m.planHandOver(r, &c, host, surveys[c.VM])
		if step == nil {
			return nil
		}
		steps = append(steps, step)
	}
	leave := pool.Change{Kind: pool.KindLeave, By: m.node.Self(), Node: host, Relaxed: true}
	if _, err := pool.CheckMembers(m.node.Members(), otherVMs, leave); err != nil {
		return nil
	}
	return steps
}

// planHandOver returns the plan that gives a host's role for one VM to the first host of its site that can take it, or nil.
func (m *Commands) planHandOver(r runner.Request, c *pool.Config, host model.NodeID, hosts admission.Survey) *runner.Plan {
	if hosts == nil {
		return nil
	}
	if len(m.node.RecoverySettings(c.VM).Bridges[host]) > 0 {
		return nil // only an administrator knows the names of those bridges on the successor
	}
	for to := range (m.sameSite(host) & m.spareHosts(c) & m.Heard()).All() {
		var step *runner.Plan
		var err error
		if recovery.IsSecondFormerHome(c, host) {
			step, err = m.recovery.PlanFormerHome(c, to, hosts)
		} else {
			add := &v1.AddRecovery{Vm: m.node.VMName(c.VM), On: m.node.MemberName(to)}
			adding := &v1.DoRequest{Order: &v1.DoRequest_AddRecovery{AddRecovery: add}}
			step, err = m.recovery.PlanAddRecovery(runner.Request{DoRequest: adding, Principal: r.Principal}, hosts)
		}
		if err == nil && m.Precheck(step) == nil {
			step.EngineCommand.Within = r.Patience()
			return step
		}
	}
	return nil
}

// handOverFirst turns the plan of a leave into one that begins with some hand-overs, and is then made again.
func (m *Commands) handOverFirst(r runner.Request, p *runner.Plan, steps []*runner.Plan) {
	var notes string
	for _, step := range steps {
		successor := step.EngineCommand.Node
		if !step.EngineCommand.Homes.Empty() {
			successor = step.EngineCommand.Homes.Other(successor)
		}
		notes += fmt.Sprintf(" %s takes its place for %s.%s", m.node.MemberName(successor), step.VM, step.Warning)
	}
	hasRecoveryCopy := slices.ContainsFunc(m.node.VMs(), func(c pool.Config) bool { return c.Recovery == p.EngineCommand.Node })
	p.Local, p.Warning = true, notes+p.Warning
	p.Run = func(ctx context.Context) error {
		if err := p.Record.Commit(); err != nil {
			return err
		}
		for _, step := range steps {
			if err := m.handOver(ctx, step); err != nil {
				return runner.AnswerError{Answer: runner.Incomplete(p, fmt.Sprintf("The pool could not %s: %v.", step.Action, err))}
			}
		}
		return nil
	}
	p.Next = func() (*runner.Plan, error) {
		next, err := m.planLeave(r, nil)
		if err != nil {
			return nil, runner.AnswerError{Answer: runner.Incomplete(p, err.Error())}
		}
		next.Warning, next.EngineCommand.Within = p.Warning, r.Patience()
		next.EngineCommand.Retain = next.EngineCommand.Retain || hasRecoveryCopy // even an unreachable host may only be rebooting
		next.Explain = func(_ model.Code, why string) error {
			return runner.AnswerError{Answer: runner.Incomplete(p, events.Sentence(m.node, why))}
		}
		return next, nil
	}
}

// handOver carries out a plan of planHandOver. It must not be called in the loop.
func (m *Commands) handOver(ctx context.Context, step *runner.Plan) error {
	if step.Prepare != nil {
		if err := step.Prepare(ctx); err != nil {
			return err
		}
	}
	return m.node.Commit(ctx, step.EngineCommand)
}

// refuseRoles says how to free a host of the roles that keep it from leaving, or returns nil if it has none.
func (m *Commands) refuseRoles(code model.Code, host model.NodeID) error {
	var first *pool.Config
	var others []string
	for _, c := range m.node.VMs() {
		switch hasRole := isElsewhere(&c, host) || c.Shared && c.Homes.Has(host); {
		case hasRole && first == nil:
			first = &c
		case hasRole:
			others = append(others, m.node.VMName(c.VM))
		}
	}
	if first == nil || code != model.CodeRecoveryCopy && code != model.CodeSharedStorage {
		return nil
	}
	text, next := m.describeRole(first, host)
	if m.spareHosts(first).Empty() {
		text, next = text+" No other host is available, so add one first.", "holdfast invite host NAME"
	}
	text += m.describeGivingUp(first)
	if len(others) > 0 {
		text += fmt.Sprintf(" %s also needs a successor for %s.", m.node.MemberName(host), events.Some(others))
	}
	return runner.Refuse(code, text, next).About(m.node.VMName(first.VM), m.node.MemberName(host))
}

// describeRole says what a host does for a VM and how it is replaced. next is the first command for that.
func (m *Commands) describeRole(c *pool.Config, host model.NodeID) (text, next string) {
	vm, name := m.node.VMName(c.VM), m.node.MemberName(host)
	replace := api.Command("move-copy", vm, "--from", name, "--to") + " HOST"
	if host == c.Recovery {
		replace = api.Command("recovery", "add", vm, "--on") + " HOST"
	}
	if len(m.node.RecoverySettings(c.VM).Bridges[host]) > 0 && host == c.Recovery {
		replace += " --bridge NAME=NAME-THERE"
	}
	switch {
	case !c.Former.Empty():
		return fmt.Sprintf("%s has failed over, and is to return to %s. Name another host of that site with %s.", vm, name, replace), replace
	case !c.Shared:
		return fmt.Sprintf("%s keeps the recovery copy of %s. Move that to another host at a remote site with %s.", name, vm, replace), replace
	}
	text = fmt.Sprintf("%s is a host of %s, which is on shared storage. Name another host that reaches its disks with %s", name, vm, replace)
	switch {
	case c.Off:
		return text + ", while " + vm + " runs.", api.Command("start", vm)
	case c.Primary == host:
		return text + ", once " + vm + " runs on its other host.", api.Command("migrate", vm)
	}
	return text + ".", replace
}

// describeGivingUp returns a sentence, after a space, on how a VM does without the hosts at its other site, or "" if it has none.
func (m *Commands) describeGivingUp(c *pool.Config) string {
	vm := m.node.VMName(c.VM)
	remove := api.Command("recovery", "remove", vm)
	switch {
	case c.Shared:
		return ""
	case c.Former.Empty():
		return fmt.Sprintf(" To do without a recovery copy, run %s.", remove)
	case c.Homes.Len() < 2:
		second := api.Command("move-copy", vm, "--from", m.node.MemberName(c.Primary), "--to") + " HOST"
		return fmt.Sprintf(" To keep %s at its present site for good, give it a second copy there with %s, and then run %s.", vm, second, remove)
	}
	return fmt.Sprintf(" To keep %s at its present site for good, run %s.", vm, remove)
}
