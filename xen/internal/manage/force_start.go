package manage

import (
	"fmt"

	"holdfast/engine/model"
)

// planForceStart plans to start a VM from a copy that may lack acknowledged writes.
func (m *Manager) planForceStart(r request) (*plan, error) {
	on := r.GetForceStart().GetOn()
	p, host, err := m.planForCopy(model.OrderForceStart, "force-start", r.GetForceStart().GetVm(), on)
	if err != nil {
		return nil, err
	}
	c := m.node.Pool().VM(p.order.VM)
	// The other copy stays closed during a restore, so the VM would not start. A stale one may be all that is left, and is not refused.
	if err := m.refuseWhileRestoring(&c); err != nil && c.InSync.Has(host) {
		return nil, err
	}
	p.action = fmt.Sprintf("start %s on %s from the copy there", p.vm, on)
	p.consequence = fmt.Sprintf("%s will start on %s from the copy there. All writes acknowledged since that copy was last in sync are LOST.", p.vm, on)
	p.result = fmt.Sprintf("%s is starting on %s from the copy there.", p.vm, on)
	if c.Shared {
		p.action, p.result = fmt.Sprintf("start %s on %s without waiting", p.vm, on), fmt.Sprintf("%s is starting on %s.", p.vm, on)
		p.consequence = fmt.Sprintf("%s will start on %s at once. If it still runs on %s, both write to the shared storage, and its data is DESTROYED.",
			p.vm, on, m.node.MemberName(c.Homes.Other(p.order.Node)))
	}
	return p, confirm(r, p)
}
