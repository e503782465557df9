package backups

import (
	"context"

	"holdfast/xen/ops/manage/runner"
)

// ConfirmExposed asks the pool about a VM that has no second host to confirm its state. After a forced start elsewhere, a host that
// is cut off would otherwise store the abandoned instance as the newest backup, and prune a good one for it.
func (m *Commands) ConfirmExposed(ctx context.Context, p *runner.Plan) error {
	exposed, err := runner.InLoop(m.node, func() bool {
		c := m.node.Pool().VM(p.EngineCommand.VM)
		return c.Exposed() && !c.Off
	})
	if err != nil || !exposed {
		return err
	}
	return m.confirmPlan(ctx, p, "runs on no other host")
}
