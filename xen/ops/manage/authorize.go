package manage

import (
	"cmp"

	"holdfast/engine/model"
	"holdfast/xen/api"
)

// allows reports whether a request's principal has the role for it. It runs in the loop.
func (c command) allows(r request) bool {
	return r.principal.Role >= api.Admin || r.principal.Role >= c.role && (c.adminIf == nil || !c.adminIf(r))
}

// deny stands in for the planner of a command whose principal lacks the role.
func (m *runner) deny(r request) (*plan, error) {
	if r.principal.Role < api.Operator { // package api does not let these in
		return nil, refuse(model.CodeInvalid, r.principal.Name+" may not run commands.", "")
	}
	c := m.commandOf(r)
	if c.obstacle != nil {
		if err := c.obstacle(r); err != nil {
			return nil, err
		}
	}
	m.recordDenied(r)
	return nil, refuse(model.CodeInvalid, r.principal.Name+" may not run this command: it requires an administrator.", "sudo "+c.line(r))
}

// recordDenied adds the event for such a refusal. The event has nothing that the caller chose but the kind of command and the name
// of a VM or member that exists: the rest may be secret. A dry run is only a question.
func (m *runner) recordDenied(r request) {
	if r.DryRun {
		return
	}
	vm, member := r.argument("vm"), cmp.Or(r.argument("member"), r.argument("name"))
	if m.node.FindVM(vm) == 0 {
		vm = ""
	}
	if m.node.FindMember(member) == model.NoNode {
		member = ""
	}
	what := "the operation " + r.field().JSONName()
	if subject := cmp.Or(vm, member); subject != "" {
		what += " on " + subject
	}
	m.cfg.Events.Denied(r.principal.Name, vm, member, what)
}

// confirm refuses a command that loses data or protection unless an administrator certainly means it: the request has to repeat the
// name of what it is about and, for a VM, the revision that the administrator saw.
func confirm(r request, p *plan) error {
	name := p.vm + p.member
	switch {
	case r.DryRun:
		return nil
	case r.Confirm != name:
		return refuse(model.CodeInvalid, "Confirm with --confirm "+name+".", p.command+" --confirm "+name)
	case r.Expect == "" && p.vm != "" && r.GetDeleteSnapshot() == nil: // a snapshot does not change with its VM
		return refuse(model.CodeInvalid, "The request must name the revision of "+name+" that you checked, in the field expect.",
			p.command+" --confirm "+name)
	}
	return nil
}
