package manage

import (
	"cmp"
	"context"

	"holdfast/engine/model"
	"holdfast/xen/api"
	"holdfast/xen/ops/power"
)

// inspectPowerDown plans a power-down, or its end. Package power carries them out.
func (m *disruptionCommands) inspectPowerDown(ctx context.Context, r request) (planner, error) {
	if r.GetPowerDown().GetCancel() {
		return m.planCancelPowerDown, nil
	}
	q := power.Request{Author: r.principal.Name, Seconds: r.ShutdownSeconds}
	refusal, err := inLoop(m.node, func() error {
		for _, name := range r.GetPowerDown().GetExcept() {
			host, err := m.findHost(name)
			if err != nil {
				return err
			}
			q.Except = q.Except.With(host)
		}
		return nil
	})
	if err != nil || refusal != nil {
		return failing(refusal), err
	}
	planned, err := m.cfg.Power.Plan(ctx, q)
	if err != nil {
		return failing(answerRefusal(err)), nil
	}
	return func(request) (*plan, error) {
		return m.powerPlan("power the pool down", planned.Preview, func(ctx context.Context) error { return m.cfg.Power.Begin(ctx, planned) }), nil
	}, nil
}

func (m *disruptionCommands) planCancelPowerDown(r request) (*plan, error) {
	if len(r.GetPowerDown().GetExcept()) > 0 || r.ShutdownSeconds != nil {
		return nil, refuse(model.CodeInvalid, "A cancellation takes neither hosts nor a timeout.", power.CancelCommand)
	}
	preview, err := m.cfg.Power.PlanCancel()
	if err != nil {
		return nil, answerRefusal(err)
	}
	return m.powerPlan("cancel the power-down", preview, m.cfg.Power.Cancel), nil
}

// powerPlan stores its change in begin, so that even a caller who does not wait learns whether it has taken effect. The recipe for a
// UPS relies on that.
func (m *disruptionCommands) powerPlan(action string, preview power.Preview, do func(context.Context) error) *plan {
	return &plan{
		local: true, unconditional: true, action: action,
		result: preview.Text, consequence: preview.Text, impact: preview.Impact, warning: preview.Warning,
		begin: func(done func(error)) {
			go func() {
				err := answerRefusal(do(m.node.Context()))
				m.node.Post(func() { done(err) })
			}()
		},
	}
}

// confirmPowerDown wants the pool's name, because nobody can switch the hosts on again through the pool.
func (m *disruptionCommands) confirmPowerDown(r request, _ *plan) error {
	name := cmp.Or(m.cfg.Pool, api.UnnamedPool)
	if r.DryRun || r.GetPowerDown().GetCancel() || r.Confirm == name {
		return nil
	}
	return refuse(model.CodeInvalid, "Confirm with --confirm "+name+".", api.Command("power-down", "--confirm", name))
}

func powerDownLine(r request) string {
	if r.GetPowerDown().GetCancel() {
		return power.CancelCommand
	}
	return "holdfast power-down"
}
