package manage

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strings"

	"holdfast/engine/model"
	"holdfast/xen/api"
	"holdfast/xen/internal/pool/policyfile"
)

// allows reports whether a request's principal has the role for it. It must not be called in the loop.
func (m *Manager) allows(c command, r request) (bool, error) {
	if c.adminIf == nil || r.principal.Role >= api.Admin {
		return r.principal.Role >= c.role, nil
	}
	return inLoop(m.node, func() bool { return r.principal.Role >= c.role && !c.adminIf(r) })
}

// deny stands in for the planner of a command whose principal lacks the role.
func (m *Manager) deny(r request) (*plan, error) {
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

func requireAdmin(r request, p *plan) error {
	if r.principal.Role < api.Admin {
		return refuse(model.CodeInvalid, r.principal.Name+" may not run this command: it requires an administrator.", "sudo "+p.command)
	}
	return nil
}

// recordDenied adds the event for such a refusal. The event has nothing that the caller chose but the kind of command and the name
// of a VM or member that exists: the rest may be secret. A dry run is only a question.
func (m *Manager) recordDenied(r request) {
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

// Denied implements api.Auditor.
func (m *Manager) Denied(caller api.Giver, route string) {
	m.cfg.Events.Denied(caller.Name, "", "", "the call "+strings.TrimPrefix(route, "/holdfast.v1."))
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
	case r.Expect == "" && p.vm != "":
		return refuse(model.CodeInvalid, "The request must name the revision of "+name+" that you checked, in the field expect.",
			p.command+" --confirm "+name)
	}
	return nil
}

// maySetHost reports whether a set command is about anything but a VM or group. An unknown name may be that of a joining member.
func (m *Manager) maySetHost(r request) bool {
	kind, err := m.kindOf(r.GetSet().GetName(), m.cfg.Placement.Policies())
	return err != nil || kind == policyfile.Host
}

func (m *Manager) refuseUnknownName(r request) error {
	_, err := m.kindOf(r.GetSet().GetName(), m.cfg.Placement.Policies())
	return err
}

func setLine(r request) string {
	words, values := []string{"set", r.GetSet().GetName()}, r.GetSet().GetPolicy()
	for _, key := range slices.Sorted(maps.Keys(values)) {
		words = append(words, key+"="+values[key])
	}
	return api.Command(words...)
}

func applyLine(r request) string {
	return api.Command("apply", cmp.Or(r.GetApply().GetFileName(), "FILE"))
}

func (m *Manager) inspectApartRequest(ctx context.Context, r request) (planner, error) {
	return m.inspectApart(ctx, r.GetApart())
}
