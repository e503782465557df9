package manage

import (
	"context"
	"fmt"

	"holdfast/engine/model"
	"holdfast/xen/api"
	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/internal/core/events"
)

// inspectProtect is for the command that adds a guest to the pool, or changes the level of a VM that the pool has.
// flags are further words of the command as it is typed.
func (m *Manager) inspectProtect(ctx context.Context, r request, flags ...string) (planner, error) {
	protect := r.GetProtect()
	level, known := model.ParseLevel(protect.GetLevel())
	if !known {
		text := fmt.Sprintf("There is no level %q. Levels are none, restart, ha and ft.", protect.GetLevel())
		return failing(refuse(model.CodeInvalid, text, "holdfast protect --help")), nil
	}
	hosts, err := m.survey(ctx, protect.Vm, protect.Config)
	if err != nil {
		return nil, err
	}
	candidate, err := m.inspectCandidate(protect, level)
	if err != nil {
		return nil, err
	}
	var elsewhere model.NodeSet
	if protect.Boot && candidate != nil {
		elsewhere = m.othersWithDomain(ctx, protect.Vm)
	}
	return func(r request) (*plan, error) {
		p := &plan{
			order: model.Order{VM: m.node.FindVM(protect.Vm), Level: level}, vm: protect.Vm,
			command: api.Command(append([]string{"protect", protect.Vm, protect.Level}, flags...)...),
			action:  fmt.Sprintf("protect %s at level %v", protect.Vm, level),
		}
		switch {
		case m.node.Pool().VM(p.order.VM).Shared:
			return nil, m.alreadyShared(p, p.order.VM, protect)
		case p.order.VM != 0:
			return p, m.planLevel(p, protect, hosts)
		case candidate == nil:
			return nil, m.unknownVM(p.vm, p.command+" --from FILE")
		case !elsewhere.Empty():
			return nil, refuseAs(codeUnmanagedDomain, m.describeSecondInstance(p.vm, elsewhere),
				api.Command("protect", p.vm, protect.Level, "--on", m.node.MemberName(elsewhere.First())))
		}
		return p, m.planNewVM(p, r, candidate, hosts, false)
	}, nil
}

// planLevel completes the plan for a VM that the pool has.
func (m *Manager) planLevel(p *plan, r *v1.Protect, hosts survey) error {
	c := m.node.Pool().VM(p.order.VM)
	second := c.Homes.Other(c.Primary)
	p.order.Kind, p.result = model.OrderLevel, fmt.Sprintf("%s has level %v.", p.vm, p.order.Level)
	if r.Second != "" {
		named, err := m.findHost(r.Second)
		if err != nil {
			return err
		}
		if from := m.node.MemberName(second); !c.Homes.Has(named) {
			return refuse(model.CodeInvalid, fmt.Sprintf("%s already has its second copy on %s, and protect does not move it.", p.vm, from),
				api.Command("move-copy", p.vm, "--from", from, "--to", r.Second))
		}
	}
	// Only the command config changes a VM's configuration. A file that nobody named may be a leftover, so it does not block a
	// change of level.
	definition, _ := m.node.Definition(c.VM)
	if change := m.describeConfigChange(definition.Config, r); change != "" {
		if !r.ConfigIsDefault || c.Level == p.order.Level {
			return refuse(model.CodeInvalid, change, api.Command("config", p.vm, "--from", "FILE"))
		}
		p.confidential = " " + change
		p.warning += p.confidential
	}
	if c.Level == p.order.Level {
		return nil
	}
	if err := m.requireGroupLevel(p.vm, p.order.Level); err != nil {
		return err
	}
	return m.admit(p, hosts, p.order.Level, second)
}

// describeConfigChange says how the configuration in a command differs from the stored one, and how to apply it. It returns "" if
// they mean the same, and may be called from any goroutine.
func (m *Manager) describeConfigChange(stored string, r *v1.Protect) string {
	changed, err := m.cfg.Toolstack.Diff(stored, r.Config)
	switch {
	case err != nil:
		return fmt.Sprintf("The pool keeps its configuration of %s. The file cannot be read: %v.", r.Vm, err)
	case len(changed) == 0:
		return ""
	}
	return fmt.Sprintf("The pool keeps its configuration of %s, although the file differs in %s. To apply the file: %s --from FILE.",
		r.Vm, events.List(changed), api.Command("config", r.Vm))
}
